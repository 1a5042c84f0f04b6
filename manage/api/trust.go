package api

import "github.com/sealmq/sealmq/client"

// DescribeTrust says for people how the sender of a message was verified. A first contact whose name is signed does
// not rest on the nodes' word, so it must not look like one that does.
func DescribeTrust(m *client.Message) string {
	if m.Trust == client.TrustNew && m.Signed {
		return m.Trust + ", signed"
	}
	return m.Trust
}
