// This file speaks HTTP/2. Calls that start together share one write.

package pipeline

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"runtime"
	"sync"
	"sync/atomic"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"suites/internal/must"
)

const (
	// frameBytesMax also fits into the stream window of both servers, so that needs no tracking.
	frameBytesMax = 16 << 10
	initialWindow = 65535
	receiveWindow = 1 << 30
	tableBytes    = 4096
)

var errNotAccepted = errors.New("the connection has closed before the call")

type call struct {
	body []byte
	// done runs while the connection's mutex is held.
	done func(error)
}

type connection struct {
	socket    net.Conn
	isClosing atomic.Bool
	hasOutput chan struct{}

	// mutex guards the fields below. Writes to the buffers cannot fail.
	mutex      sync.Mutex
	hasWindow  sync.Cond
	window     int
	received   int
	nextStream uint32
	calls      map[uint32]*call
	output     bytes.Buffer
	frames     *http2.Framer
	block      bytes.Buffer
	fields     *hpack.Encoder
	method     string
	repeats    int
	// response decodes the headers of responses, and isOK is whether the last had a status of 0.
	response *hpack.Decoder
	isOK     bool
	message  string
}

func dial(endpoint string, security *tls.Config) (*connection, error) {
	socket, err := net.Dial("tcp", endpoint)
	if err != nil {
		return nil, err
	}
	if security != nil {
		security = security.Clone()
		security.NextProtos = []string{http2.NextProtoTLS}
		security.ServerName, _, _ = net.SplitHostPort(endpoint)
		socket = tls.Client(socket, security)
	}

	c := &connection{socket: socket, window: initialWindow, nextStream: 1}
	c.hasOutput = make(chan struct{}, 1)
	c.hasWindow.L = &c.mutex
	c.calls = map[uint32]*call{}
	c.frames = http2.NewFramer(&c.output, nil)
	c.fields = hpack.NewEncoder(&c.block)
	c.response = hpack.NewDecoder(tableBytes, c.takeField)

	c.output.WriteString(http2.ClientPreface)
	must.Do(c.frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: receiveWindow}))
	must.Do(c.frames.WriteWindowUpdate(0, receiveWindow))
	go c.write()
	go c.read()
	return c, nil
}

func (c *connection) call(ctx context.Context, method string, message []byte) ([]byte, error) {
	done := make(chan error, 1)
	sent := &call{done: func(err error) { done <- err }}
	stream, err := c.send(sent, method, message)
	if err != nil {
		return nil, err
	}

	select {
	case err := <-done:
		return sent.body, err
	case <-ctx.Done():
		c.mutex.Lock()
		defer c.unlockAndFlush()
		delete(c.calls, stream)
		must.Do(c.frames.WriteRSTStream(stream, http2.ErrCodeCancel))
		return nil, ctx.Err()
	}
}

func (c *connection) send(sent *call, method string, message []byte) (uint32, error) {
	c.mutex.Lock()
	defer c.unlockAndFlush()
	for c.window < len(message) && !c.isClosing.Load() {
		c.hasWindow.Wait()
	}
	if c.isClosing.Load() {
		return 0, errNotAccepted
	}

	stream := c.nextStream
	c.nextStream += 2
	c.window -= len(message)
	c.calls[stream] = sent

	must.Do(c.frames.WriteHeaders(http2.HeadersFrameParam{StreamID: stream, BlockFragment: c.headers(method), EndHeaders: true}))
	must.Do(c.frames.WriteData(stream, true, message))
	return stream, nil
}

// headers encodes the headers of a call. From a method's second call in a row, they stay the same.
func (c *connection) headers(method string) []byte {
	if method != c.method {
		c.method, c.repeats = method, 0
	}
	if c.repeats++; c.repeats > 2 {
		return c.block.Bytes()
	}

	c.block.Reset()
	for _, field := range [...][2]string{
		{":method", "POST"}, {":scheme", "http"}, {":path", method}, {":authority", "member"},
		{"content-type", "application/grpc"}, {"te", "trailers"},
	} {
		must.Do(c.fields.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]}))
	}
	return c.block.Bytes()
}

func (c *connection) unlockAndFlush() {
	hasOutput := c.output.Len() > 0
	c.mutex.Unlock()
	if hasOutput {
		select {
		case c.hasOutput <- struct{}{}:
		default:
		}
	}
}

func (c *connection) write() {
	var output []byte
	for range c.hasOutput {
		// Other calls that are ready join this write.
		runtime.Gosched()
		c.mutex.Lock()
		output = append(output[:0], c.output.Bytes()...)
		c.output.Reset()
		c.mutex.Unlock()

		// The reader notices a broken connection too, and fails its calls.
		if _, err := c.socket.Write(output); err != nil {
			return
		}
	}
}

func (c *connection) read() {
	defer c.socket.Close()
	frames := http2.NewFramer(nil, bufio.NewReaderSize(c.socket, 64<<10))
	frames.SetReuseFrames()

	for {
		frame, err := frames.ReadFrame()
		c.mutex.Lock()
		if err != nil {
			c.closeAfter(0, err)
			c.mutex.Unlock()
			return
		}
		c.take(frame)
		c.unlockAndFlush()
	}
}

func (c *connection) take(frame http2.Frame) {
	switch frame := frame.(type) {
	case *http2.DataFrame:
		if call := c.calls[frame.StreamID]; call != nil {
			call.body = append(call.body, frame.Data()...)
		}
		if c.received += int(frame.Length); c.received > receiveWindow/2 {
			must.Do(c.frames.WriteWindowUpdate(0, uint32(c.received)))
			c.received = 0
		}
	case *http2.HeadersFrame:
		c.isOK, c.message = false, ""
		must.Get(c.response.Write(frame.HeaderBlockFragment()))
		if frame.StreamEnded() {
			c.finish(frame.StreamID, c.status())
		}
	case *http2.RSTStreamFrame:
		c.finish(frame.StreamID, fmt.Errorf("the stream was reset with %v", frame.ErrCode))
	case *http2.WindowUpdateFrame:
		if frame.StreamID == 0 {
			c.window += int(frame.Increment)
			c.hasWindow.Broadcast()
		}
	case *http2.SettingsFrame:
		if !frame.IsAck() {
			must.Do(c.frames.WriteSettingsAck())
		}
	case *http2.PingFrame:
		if !frame.IsAck() {
			must.Do(c.frames.WritePing(true, frame.Data))
		}
	case *http2.GoAwayFrame:
		c.closeAfter(frame.LastStreamID, errNotAccepted)
	}
}

// closeAfter accepts no more calls, and fails those that are newer than a stream.
func (c *connection) closeAfter(last uint32, err error) {
	c.isClosing.Store(true)
	c.hasWindow.Broadcast()
	for stream := range c.calls {
		if stream > last {
			c.finish(stream, err)
		}
	}
}

func (c *connection) finish(stream uint32, err error) {
	if call := c.calls[stream]; call != nil {
		delete(c.calls, stream)
		call.done(err)
	}
}

func (c *connection) takeField(field hpack.HeaderField) {
	switch field.Name {
	case "grpc-status":
		c.isOK = field.Value == "0"
	case "grpc-message":
		c.message = field.Value
	}
}

// status returns the error in the last trailers, or nil.
func (c *connection) status() error {
	if c.isOK {
		return nil
	}
	return fmt.Errorf("the call has failed: %s", c.message)
}
