// Package names decides whether a key may speak for a name: as the owner of a mailbox, as the sender of a message, or
// as the client itself.
//
// Each decision takes three steps. The [Directory] chooses the organisation whose signature counts for the name, looks
// up and verifies that organisation's statements, and passes the verdict to the pins, which add a person's decisions.
//
// These invariants hold:
//   - Nodes only supply statements. The keys that verify them come from the client's certificate and options, and the
//     time comes from its clock. A statement that fails verification counts as withheld.
//   - A cached signed key is never dropped because a node omits it, so a node cannot take back the news of a rekey.
//   - No key is accepted on a node's word. An operator has no organisation, and so neither seals nor opens a message.
//
// The directory's mutex guards only its cache. It is never held during a request, or during a call to the pins.
package names
