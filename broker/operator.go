package broker

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"time"

	"github.com/sealmq/sealmq/broker/node"
	"github.com/sealmq/sealmq/internal/pki"
	"github.com/sealmq/sealmq/internal/sys/throttle"
)

// BodyCheck is the result of verifying the message bodies on a node's disk.
type BodyCheck = node.BodyCheck

// operatorHandler serves the operator listener: two probes, the metrics and a check of the bodies on the disk.
// Operators can only read here.
func (b *Broker) operatorHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) {
		w.Write([]byte("ok\n"))
	})
	mux.HandleFunc("GET /readyz", b.serveReady)
	mux.HandleFunc("GET /bodies", b.serveBodyCheck)
	mux.Handle("GET /metrics", b.metricsHandler())
	return b.authorizeByRole(http.MaxBytesHandler(mux, 0))
}

// newOperatorServer creates the HTTPS server of the operator listener, without starting it.
func (b *Broker) newOperatorServer() *http.Server {
	return &http.Server{
		Handler: b.operatorHandler(), ReadHeaderTimeout: 5 * time.Second, ReadTimeout: 10 * time.Second,
		WriteTimeout: 30 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 16 << 10,
		TLSConfig:    b.identities.operator.ServerOrAnonymous(admitOperator(&b.o), isFromThisHost),
		TLSNextProto: map[string]func(*http.Server, *tls.Conn, http.Handler){}, // HTTP/1.1 only
		ConnState:    limitConnections(b.descriptors.operatorLobby, b.descriptors.operatorsKnown),
		ErrorLog:     log.New(operatorLogWriter{throttle.New(b.log, repeatedEvery)}, "", 0),
	}
}

// operatorLogWriter writes what the HTTP server of the operator listener logs into the node's own log.
type operatorLogWriter struct{ to *throttle.Log }

func (l operatorLogWriter) Write(line []byte) (int, error) {
	l.to.Warn("operator listener", "said", pki.Nameless(string(bytes.TrimSpace(line))))
	return len(line), nil
}

// serveBodyCheck checks the bodies on this node's disk, however long that takes, and answers with the result. If bodies
// are missing, the status is 500.
func (b *Broker) serveBodyCheck(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	err := errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{}))
	var found *BodyCheck
	if err == nil {
		found, err = b.node.CheckBodies(r.Context())
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	if found.Missing > 0 {
		w.WriteHeader(http.StatusInternalServerError)
	}
	json.NewEncoder(w).Encode(found)
}
