/** TPC-C's nine tables (clause 1.3) and their indexes. They are in the schema tpcc, which sessions put on their path. */

export const USE_SCHEMA = 'set search_path = tpcc';

const address = (prefix: string): string =>
  `${prefix}_street_1 varchar(20), ${prefix}_street_2 varchar(20), ${prefix}_city varchar(20),
   ${prefix}_state char(2), ${prefix}_zip char(9)`;

/** The columns of the stock that have a text for each district. */
export const STOCK_TEXTS = Array.from({ length: 10 }, (_, i) => `s_dist_${String(i + 1).padStart(2, '0')}`);

/**
 * The columns of each table. ORDER is a reserved word, so that table is `orders`. Counters and the sums w_ytd and d_ytd
 * have more digits than the clause asks for, since a load without think times would overflow them within hours.
 */
export const TABLES = {
  item: 'i_id int, i_im_id int, i_name varchar(24), i_price numeric(5, 2), i_data varchar(50)',
  warehouse: `w_id int, w_name varchar(10), ${address('w')}, w_tax numeric(4, 4), w_ytd numeric(16, 2)`,
  stock: `s_i_id int, s_w_id int, s_quantity smallint, ${STOCK_TEXTS.map((name) => `${name} char(24)`).join(', ')},
    s_ytd int, s_order_cnt int, s_remote_cnt int, s_data varchar(50)`,
  district: `d_id int, d_w_id int, d_name varchar(10), ${address('d')}, d_tax numeric(4, 4), d_ytd numeric(16, 2),
    d_next_o_id int`,
  customer: `c_id int, c_d_id int, c_w_id int, c_first varchar(16), c_middle char(2), c_last varchar(16),
    ${address('c')}, c_phone char(16), c_since timestamptz, c_credit char(2), c_credit_lim numeric(12, 2),
    c_discount numeric(4, 4), c_balance numeric(12, 2), c_ytd_payment numeric(12, 2), c_payment_cnt int,
    c_delivery_cnt int, c_data varchar(500)`,
  history: `h_c_id int, h_c_d_id int, h_c_w_id int, h_d_id int, h_w_id int, h_date timestamptz,
    h_amount numeric(6, 2), h_data varchar(24)`,
  orders: `o_id int, o_d_id int, o_w_id int, o_c_id int, o_entry_d timestamptz, o_carrier_id smallint,
    o_ol_cnt smallint, o_all_local smallint`,
  new_order: 'no_o_id int, no_d_id int, no_w_id int',
  order_line: `ol_o_id int, ol_d_id int, ol_w_id int, ol_number int, ol_i_id int, ol_supply_w_id int,
    ol_delivery_d timestamptz, ol_quantity smallint, ol_amount numeric(6, 2), ol_dist_info char(24)`,
};

export type Table = keyof typeof TABLES;

export const INDEXES = `
  alter table item add primary key (i_id);
  alter table warehouse add primary key (w_id);
  alter table stock add primary key (s_w_id, s_i_id);
  alter table district add primary key (d_w_id, d_id);
  alter table customer add primary key (c_w_id, c_d_id, c_id);
  alter table orders add primary key (o_w_id, o_d_id, o_id);
  alter table new_order add primary key (no_w_id, no_d_id, no_o_id);
  alter table order_line add primary key (ol_w_id, ol_d_id, ol_o_id, ol_number);
  create index customer_by_name on customer (c_w_id, c_d_id, c_last, c_first);
  create index orders_by_customer on orders (o_w_id, o_d_id, o_c_id, o_id)`;
