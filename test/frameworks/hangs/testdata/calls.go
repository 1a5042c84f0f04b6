package main

import (
	"context"
	"fmt"
	"net"
	"os"

	"github.com/sealmq/sealmq/client"
)

// callPartner waits for the partner's answer. The call ends with ctx.
func callPartner(ctx context.Context, m *client.Message) error {
	call, err := net.Dial("tcp", "127.0.0.1:"+os.Getenv("PARTNER"))
	if err != nil {
		return err
	}
	defer call.Close()
	defer context.AfterFunc(ctx, func() { call.Close() })()
	fmt.Fprintln(call, os.Getpid(), m.Headers["job"])
	if _, err := call.Read(make([]byte, 100)); err != nil {
		return err
	}
	_, err = fmt.Fprintln(call, "done")
	return err
}
