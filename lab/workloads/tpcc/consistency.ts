/** Checks the twelve consistency conditions of TPC-C (clause 3.3.2). */
import type pg from 'pg';
import { DbError } from '../../../src/base/errors.js';
import { withSession, type Target } from '../target.js';
import { recordedDatabase, sizesOf } from './rules.js';
import { USE_SCHEMA } from './schema.js';

/** A rule, and the query for the rows that break it. Joins are outer, so that missing rows are found too. */
type Condition = readonly [rule: string, query: string];

/** A subquery to join with USING. It renames the key `columns` to `names`, and has `aggregates` for each key. */
function grouped(table: string, columns: string, names: string, aggregates: string): string {
  return `(select ${columns}, ${aggregates} from ${table} group by ${columns}) as ${table.split(' ')[0]}_sums (${names})`;
}

const DISTRICT = 'd_w_id, d_id';
const ORDER = 'o_w_id, o_d_id, o_id';
const CUSTOMER = 'c_w_id, c_d_id, c_id';

const perDistrict = (table: string, prefix: string, aggregates: string): string =>
  `full join ${grouped(table, `${prefix}_w_id, ${prefix}_d_id`, DISTRICT, aggregates)} using (${DISTRICT})`;

const DELIVERED = `full join ${grouped(
  `orders join order_line on (ol_w_id, ol_d_id, ol_o_id) = (${ORDER}) and ol_delivery_d is not null`,
  'o_w_id, o_d_id, o_c_id',
  CUSTOMER,
  'sum(ol_amount) as delivered',
)} using (${CUSTOMER})`;

/** `deliveredAtFill`: the orders of each district that the fill made as delivered. */
const conditions = (deliveredAtFill: number): Condition[] => [
  [
    "a warehouse's w_ytd is the sum of its districts' d_ytd",
    `select w_id, w_ytd, sum_d_ytd from warehouse
     full join ${grouped('district', 'd_w_id', 'w_id', 'sum(d_ytd) as sum_d_ytd')} using (w_id)
     where (w_ytd = sum_d_ytd) is not true`,
  ],
  [
    "a district's d_next_o_id follows its last order, and its last new order if it has one",
    `select ${DISTRICT}, d_next_o_id, max_o_id, max_no_o_id from district
     ${perDistrict('orders', 'o', 'max(o_id) as max_o_id')}
     ${perDistrict('new_order', 'no', 'max(no_o_id) as max_no_o_id')}
     where (d_next_o_id - 1 = max_o_id and max_o_id = coalesce(max_no_o_id, max_o_id)) is not true`,
  ],
  [
    "the numbers of a district's new orders have no gap",
    `select no_w_id, no_d_id, min(no_o_id), max(no_o_id), count(*) from new_order group by no_w_id, no_d_id
     having max(no_o_id) - min(no_o_id) + 1 <> count(*)`,
  ],
  [
    "a district has as many order lines as the sum of its orders' o_ol_cnt",
    `select ${DISTRICT}, sum_o_ol_cnt, lines from district
     ${perDistrict('orders', 'o', 'sum(o_ol_cnt) as sum_o_ol_cnt')}
     ${perDistrict('order_line', 'ol', 'count(*) as lines')}
     where (sum_o_ol_cnt = lines) is not true`,
  ],
  [
    'the orders without a carrier are exactly those in new_order',
    `select ${ORDER}, o_carrier_id, orders.o_id is not null as in_orders, fresh.o_id is not null as in_new_order
     from orders full join new_order as fresh (o_id, o_d_id, o_w_id) using (${ORDER})
     where orders.o_id is null or (o_carrier_id is null) <> (fresh.o_id is not null)`,
  ],
  [
    'an order has as many lines as its o_ol_cnt',
    `select ${ORDER}, o_ol_cnt, lines from orders
     full join ${grouped('order_line', 'ol_w_id, ol_d_id, ol_o_id', ORDER, 'count(*) as lines')} using (${ORDER})
     where (o_ol_cnt = lines) is not true`,
  ],
  [
    'an order line has a delivery date exactly if its order has a carrier',
    `select ol_w_id, ol_d_id, ol_o_id, ol_number, ol_delivery_d, o_carrier_id from order_line
     left join orders on (ol_w_id, ol_d_id, ol_o_id) = (${ORDER})
     where (ol_delivery_d is null) <> (o_carrier_id is null)`,
  ],
  [
    "a warehouse's w_ytd is the sum of its payments in history",
    `select w_id, w_ytd, sum_h_amount from warehouse
     full join ${grouped('history', 'h_w_id', 'w_id', 'sum(h_amount) as sum_h_amount')} using (w_id)
     where (w_ytd = sum_h_amount) is not true`,
  ],
  [
    "a district's d_ytd is the sum of its payments in history",
    `select ${DISTRICT}, d_ytd, sum_h_amount from district
     ${perDistrict('history', 'h', 'sum(h_amount) as sum_h_amount')}
     where (d_ytd = sum_h_amount) is not true`,
  ],
  [
    "a customer's c_balance is the amount delivered, less the payments in history",
    `select ${CUSTOMER}, c_balance, delivered, paid from customer ${DELIVERED}
     full join ${grouped('history', 'h_c_w_id, h_c_d_id, h_c_id', CUSTOMER, 'sum(h_amount) as paid')} using (${CUSTOMER})
     where (c_balance = coalesce(delivered, 0) - coalesce(paid, 0)) is not true`,
  ],
  // The clause's own form holds only until the first delivery. With the deliveries counted, it always holds.
  [
    `a district has ${deliveredAtFill} more orders than new orders, and one more for each delivery since the fill`,
    `select ${DISTRICT}, orders, new_orders, deliveries from district
     ${perDistrict('orders', 'o', 'count(*) as orders')}
     ${perDistrict('new_order', 'no', 'count(*) as new_orders')}
     ${perDistrict('customer', 'c', 'sum(c_delivery_cnt) as deliveries')}
     where (orders - coalesce(new_orders, 0) = ${deliveredAtFill} + deliveries) is not true`,
  ],
  [
    "a customer's c_balance and c_ytd_payment add up to the amount delivered",
    `select ${CUSTOMER}, c_balance, c_ytd_payment, delivered from customer ${DELIVERED}
     where (c_balance + c_ytd_payment = coalesce(delivered, 0)) is not true`,
  ],
];

/** Returns a line for each condition that fails. Each is one statement, so a load may run meanwhile. */
export async function violations(session: pg.Client): Promise<string[]> {
  const { delivered } = sizesOf((await recordedDatabase(session)).reduced);
  await session.query(USE_SCHEMA);
  const found: string[] = [];
  for (const [index, [rule, query]] of conditions(delivered).entries()) {
    // The count also keeps the planner from choosing a plan that is only fast if it finds a row early.
    const { rows } = await session.query<{ first: string; total: string }>(
      `select row_to_json(broken)::text as first, count(*) over () as total from (${query}) as broken
       order by broken limit 1`,
    );
    for (const { first, total } of rows)
      found.push(
        `condition ${index + 1} (${rule}) fails for ${first}${total === '1' ? '' : `, the first of ${total} rows`}`,
      );
  }
  return found;
}

/** Throws LAB_INCONSISTENT with each condition that fails, and its first row. */
export async function checkTpcc(target: Target, signal: AbortSignal): Promise<void> {
  const found = await withSession(target, signal, violations);
  if (found.length > 0)
    throw new DbError('LAB_INCONSISTENT', `TPC-C's tables are inconsistent: ${found.join(';\n')}`, {
      hint: 'Unless the experiment changed these tables itself, the server has lost or damaged data: keep its logs.',
    });
}
