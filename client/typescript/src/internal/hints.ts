// Code generated from client/internal/errs by "make generate". DO NOT EDIT.

/** The usual hint for each error code that has one. */
// biome-ignore format: the file is generated
export const USUAL_HINTS = {
  unsupported_version: "Update the older of the two programs",
  unsupported: "The cluster needs an upgrade. For its steps, have an operator run this version of: sealmq doctor",
  too_large: "A body is limited to 1 MiB, and a mailbox may have a lower limit: sealmq mailbox show NAME",
  unauthenticated: "Check that the client's certificate is valid and was issued by the cluster's CA. If the service was removed, see: sealmq service rm --help. To replace the TLS key and its certificate, run this on the host that has the CA: sealmq service update FILE --new-key. For a directory of identities: sealmq renew --new-keys NAME",
  permission_denied: "Ask an operator to run: sealmq grant add SUBJECT ACTION RESOURCE",
  not_found: "Check the name. A mailbox exists only after the service that receives from it has created it, in its program or with: sealmq mailbox create NAME",
  exists: "Choose another name, or use the existing mailbox: sealmq mailbox show NAME",
  not_leader: "Too few nodes may be running. Check them with: sealmq status",
  unavailable: "Too few nodes may be running. Check them with: sealmq status",
  full: "Wait for receivers to catch up, raise the mailbox's limit, or free disk space on the nodes",
  id_conflict: "The first message with this key was stored. Use a new key only for a different message",
  lease_lost: "The lease expired, or the message was settled under another lease. It will be redelivered unless it was acknowledged or removed, for example by a purge. For slow work, request a longer lease or extend the lease before it expires",
  wrong_cluster: "The node at this address belongs to a different cluster. Check the context",
  paused: "The owner of the mailbox has paused sending to it. Try again later, or have the owner run: sealmq mailbox set NAME pause=none",
  receipt_mailbox: "Receipts go only to an existing mailbox that the sender owns: sealmq mailbox show NAME",
  receipt_undeliverable: "The recipient signs no receipts, or the keys of the receipt mailbox have expired. Renew them with sealmq mailbox create NAME --ensure, or accept the cluster's receipts: sealmq mailbox set NAME opens=receipts",
}
