package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"time"
)

// actor is whoever plays a role: it is asked for one operation at a time.
type actor interface {
	ask(op string, with map[string]any) error
	answer(context.Context) (answer, error)
}

// answer is a [protocol.Answer] as plain JSON values.
type answer struct {
	Result any `json:"result"`
	Error  any `json:"error"`
}

// driver is the running driver of a client.
type driver struct {
	command *exec.Cmd
	input   io.WriteCloser
	answers *json.Decoder
}

// startDriver starts a driver that writes its own messages to log.
func startDriver(command []string, log io.Writer) (*driver, error) {
	if len(command) == 0 {
		return nil, errors.New("the command of a driver is empty")
	}
	d := &driver{command: exec.Command(command[0], command[1:]...)}
	d.command.Stderr, d.command.WaitDelay = log, time.Second
	output, err := d.command.StdoutPipe()
	if err == nil {
		d.input, err = d.command.StdinPipe()
	}
	if err == nil {
		d.answers, err = json.NewDecoder(output), d.command.Start()
	}
	return d, err
}

func (d *driver) ask(op string, with map[string]any) error {
	request := map[string]any{"op": op}
	for key, value := range with {
		request[key] = value
	}
	return json.NewEncoder(d.input).Encode(request)
}

// answer waits for the next answer. After an error, the driver can only be stopped.
func (d *driver) answer(ctx context.Context) (answer, error) {
	var a answer
	done := make(chan error, 1)
	go func() { done <- d.answers.Decode(&a) }()
	select {
	case err := <-done:
		if err != nil {
			return answer{}, fmt.Errorf("the driver has ended, or has printed something other than JSON: %w", err)
		}
		return a, nil
	case <-ctx.Done():
		return answer{}, fmt.Errorf("the driver has not answered: %w", context.Cause(ctx))
	}
}

// stop ends the driver's input, and kills it if it does not exit.
func (d *driver) stop() {
	d.input.Close()
	defer time.AfterFunc(10*time.Second, func() { d.command.Process.Signal(os.Kill) }).Stop()
	d.command.Wait()
}
