/**
 * A long line to HOST:PORT, for kernels without netem. Arguments: HOST, PORT, and the milliseconds each way. Prints the
 * port on 127.0.0.1 that leads there, and runs until it is killed.
 */
import { FaultNet } from '../../lab/servers/fault-net.js';

const [host, port, delayMs] = process.argv.slice(2);
const net = new FaultNet();
const near = await net.link('here', 'there', { host: host!, port: Number(port) });
net.between('here', ['there'], Number(delayMs));
process.stdout.write(`${near.port}\n`);
