package api

import "github.com/sealmq/sealmq/client"

// DescribeTrust says for people how the sender of a message was verified. A new sender is signed, unless the nodes say
// that it is retired or blocked.
func DescribeTrust(m *client.Message) string {
	if m.Trust == client.TrustNew && m.Signed {
		return m.Trust + ", signed"
	}
	return m.Trust
}
