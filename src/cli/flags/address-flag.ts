/** A flag whose value is a host and a port. */
import { Flags } from '@oclif/core';
import { endpointOf } from '../../storage/config.js';

export const addressFlag = Flags.custom<{ host: string; port: number }>({
  helpValue: 'HOST:PORT',
  parse: async (input) => {
    const address = endpointOf(input);
    if (!address) throw new Error(`invalid address "${input}": use HOST:PORT, such as 127.0.0.1:8080`);
    return address;
  },
});
