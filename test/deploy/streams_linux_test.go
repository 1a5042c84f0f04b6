package deploy

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"

	"github.com/moby/spdystream"
	"golang.org/x/sys/unix"
)

// serveStreams serves what the API server needs of a kubelet for "kubectl exec" and "kubectl port-forward". It returns
// the port.
func (r *podRunner) serveStreams() int {
	routes := http.NewServeMux()
	routes.HandleFunc("/exec/{container...}", r.serveExec)
	routes.HandleFunc("/portForward/{namespace}/{pod}", servePortForward)
	return httptest.NewTLSServer(routes).Listener.Addr().(*net.TCPAddr).Port
}

// acceptStreams switches a request to SPDY, and returns the streams that the client opens until it leaves.
func acceptStreams(w http.ResponseWriter, protocol string) <-chan *spdystream.Stream {
	conn, _, err := http.NewResponseController(w).Hijack()
	check(err)
	fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n"+
		"X-Stream-Protocol-Version: %s\r\n\r\n", protocol)
	session, err := spdystream.NewConnection(conn, true)
	check(err)
	streams := make(chan *spdystream.Stream, 16)
	go func() {
		defer conn.Close()
		defer close(streams)
		session.Serve(func(s *spdystream.Stream) {
			s.SendReply(http.Header{}, false)
			streams <- s
		})
	}()
	return streams
}

func (r *podRunner) serveExec(w http.ResponseWriter, request *http.Request) {
	c, running := r.containers.Load(request.PathValue("container"))
	if !running {
		http.Error(w, "container not found", http.StatusNotFound)
		return
	}
	query, streams := request.URL.Query(), map[string]*spdystream.Stream{}
	opened := acceptStreams(w, "v4.channel.k8s.io")
	for range 3 + len(query["input"]) {
		s := <-opened
		defer s.Close()
		streams[s.Headers().Get("streamType")] = s
	}
	command := c.(*container).command(context.Background(), query["command"]...)
	command.Stdout, command.Stderr = streams["stdout"], streams["stderr"]
	if query.Has("input") {
		command.Stdin = streams["stdin"]
	}
	status := `{"status": "Success"}`
	if err := command.Run(); err != nil {
		status = fmt.Sprintf(`{"status": "Failure", "message": %q}`, err)
	}
	io.WriteString(streams["error"], status)
}

func servePortForward(w http.ResponseWriter, request *http.Request) {
	network := request.PathValue("namespace") + "." + request.PathValue("pod")
	// The two streams of a request can arrive in either order.
	byType := map[string]map[string]*spdystream.Stream{"data": {}, "error": {}}
	for s := range acceptStreams(w, "portforward.k8s.io") {
		id := s.Headers().Get("requestID")
		byType[s.Headers().Get("streamType")][id] = s
		if data, failure := byType["data"][id], byType["error"][id]; data != nil && failure != nil {
			go forwardStream(network, data, failure)
		}
	}
}

// forwardStream connects a stream to a port on the loopback interface of a pod.
func forwardStream(network string, data, failure *spdystream.Stream) {
	defer io.Copy(io.Discard, data) // Unread data would block the other streams.
	defer failure.Close()
	defer data.Close()
	runtime.LockOSThread() // The thread ends with this goroutine, so nothing else runs in the pod's namespace.
	namespace, err := os.Open("/run/netns/" + network)
	check(err)
	defer namespace.Close()
	check(unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET))
	conn, err := net.Dial("tcp", "127.0.0.1:"+data.Headers().Get("port"))
	if err != nil {
		fmt.Fprint(failure, err)
		return
	}
	go func() {
		defer conn.Close()
		io.Copy(conn, data)
	}()
	io.Copy(data, conn)
}
