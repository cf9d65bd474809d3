/** The copying of history and backup settings, which restores of main and of branches share. */
export { copyNodeSettings } from '../hosts/members/node-settings.js';
