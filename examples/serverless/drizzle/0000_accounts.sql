create table "account" ("name" text primary key, "balance" integer not null check ("balance" >= 0));
--> statement-breakpoint
insert into "account" values ('checking', 100), ('savings', 0);
