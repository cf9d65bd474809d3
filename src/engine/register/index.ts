/** The public interface of a volume's register. Start reading at acceptor.ts. */
export * from './types.js';
export { RegisterAcceptor, type RegisterMemory } from './acceptor.js';
export { DocumentChange, refillOf, Round, type Apply, type Proposal } from './proposer.js';
export {
  asOf,
  isCurrent,
  leavers,
  newestPlacement,
  parseDocument,
  stillPassing,
  type MembersDocument,
  type PassingVote,
} from './document.js';
