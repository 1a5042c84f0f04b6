package pki

import (
	"crypto/tls"
	"net"
)

// ServerOrAnonymous is [Credentials.Server] for a listener that also admits connections without any certificate, if
// anonymous accepts them. A certificate that is shown is always checked.
func (c *Credentials) ServerOrAnonymous(admit func(Name) error, anonymous func(net.Conn) bool) *tls.Config {
	server := c.Server(admit)
	strict := server.GetConfigForClient
	server.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		config, err := strict(hello)
		if err != nil || !anonymous(hello.Conn) {
			return config, err
		}
		verify := config.VerifyConnection
		config.ClientAuth = tls.VerifyClientCertIfGiven
		config.VerifyConnection = func(s tls.ConnectionState) error {
			if len(s.PeerCertificates) == 0 {
				return nil
			}
			return verify(s)
		}
		return config, nil
	}
	return server
}
