// This file has the floods that cancel each read immediately after sending it.
//
// They write HTTP/2 frames themselves, because gRPC drops a request that is canceled before it is sent.

package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"suites/internal/must"
)

const (
	readsPerBatch    = 500
	readsPerBurst    = 50_000
	burstConnections = 10
	// These are the initial sizes that HTTP/2 specifies.
	initialWindow    = 65_535
	headerTableBytes = 4096
)

func (f *flood) canceledCalls() {
	for number := range f.pool {
		go f.repeat(errorPause, func() error {
			c, err := f.newCanceler(member(number))
			if err != nil {
				return err
			}
			defer c.socket.Close()
			for err == nil {
				err = c.cancelReads(readsPerBatch)
			}
			return err
		})
	}
}

func (f *flood) canceledBursts() {
	for number := range burstConnections {
		c, err := f.newCanceler(member(number))
		if err == nil {
			// Every connection stays open until the last burst is complete.
			defer c.socket.Close()
			err = c.cancelReads(readsPerBurst)
		}
		if err != nil {
			f.fail(err)
		}
	}
}

// canceler is an HTTP/2 connection that sends one read many times, and obeys flow control.
type canceler struct {
	flood  *flood
	socket net.Conn
	output *bufio.Writer
	framer *http2.Framer
	// headers has the header block of the next request. All but the first refer to the HPACK table.
	headers      []byte
	laterHeaders []byte
	body         []byte
	nextStream   uint32
	window       int
}

func (f *flood) newCanceler(address string) (*canceler, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	socket, err := dialAsFlood(ctx, address)
	if err != nil {
		return nil, err
	}
	c := &canceler{flood: f, socket: socket, nextStream: 1, window: initialWindow}
	c.output = bufio.NewWriterSize(socket, 32<<10)
	c.framer = http2.NewFramer(c.output, bufio.NewReader(socket))
	c.framer.ReadMetaHeaders = hpack.NewDecoder(headerTableBytes, nil)
	c.headers, c.laterHeaders = headerBlocks(address, f.token)
	request := encode(&pb.RangeRequest{Key: []byte(podPrefix + "0")})
	c.body = append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request))), request...)
	must.Get(c.output.WriteString(http2.ClientPreface))
	must.Do(c.framer.WriteSettings())
	return c, nil
}

func headerBlocks(address, token string) (first, later []byte) {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	next := func() []byte {
		block.Reset()
		for _, field := range []hpack.HeaderField{
			{Name: ":method", Value: "POST"},
			{Name: ":scheme", Value: "http"},
			{Name: ":path", Value: rangeMethod},
			{Name: ":authority", Value: address},
			{Name: "content-type", Value: "application/grpc"},
			{Name: "te", Value: "trailers"},
			{Name: rpctypes.TokenFieldNameGRPC, Value: token},
		} {
			must.Do(encoder.WriteField(field))
		}
		return bytes.Clone(block.Bytes())
	}
	return next(), next()
}

// cancelReads sends and cancels reads, each of which counts as completed. It then waits for the
// response to one more read, which shows that the member has received the others.
func (c *canceler) cancelReads(count int) error {
	must.Do(c.socket.SetDeadline(time.Now().Add(timeout)))
	for range count {
		stream, err := c.sendRead()
		if err == nil {
			err = c.framer.WriteRSTStream(stream, http2.ErrCodeCancel)
		}
		if err != nil {
			return err
		}
		c.flood.completed.Add(1)
	}
	stream, err := c.sendRead()
	if err != nil {
		return err
	}
	return c.awaitResponse(stream)
}

func (c *canceler) sendRead() (stream uint32, err error) {
	for c.window < len(c.body) {
		if _, err := c.receive(); err != nil {
			return 0, err
		}
	}
	c.window -= len(c.body)
	stream = c.nextStream
	c.nextStream += 2
	headers := http2.HeadersFrameParam{StreamID: stream, BlockFragment: c.headers, EndHeaders: true}
	c.headers = c.laterHeaders
	if err := c.framer.WriteHeaders(headers); err != nil {
		return 0, err
	}
	return stream, c.framer.WriteData(stream, true, c.body)
}

func (c *canceler) awaitResponse(stream uint32) error {
	for {
		frame, err := c.receive()
		if err != nil {
			return err
		}
		if frame.Header().StreamID != stream {
			continue
		}
		switch frame := frame.(type) {
		case *http2.RSTStreamFrame:
			return fmt.Errorf("the member reset a read with %v", frame.ErrCode)
		case *http2.MetaHeadersFrame:
			if frame.StreamEnded() {
				return trailerError(frame.Fields)
			}
		}
	}
}

func trailerError(trailers []hpack.HeaderField) error {
	values := map[string]string{}
	for _, field := range trailers {
		values[field.Name] = field.Value
	}
	if values["grpc-status"] == "0" {
		return nil
	}
	return errors.New("a read failed: " + values["grpc-message"])
}

// receive returns the next frame, after it has reacted to it as HTTP/2 requires.
func (c *canceler) receive() (http2.Frame, error) {
	if err := c.output.Flush(); err != nil {
		return nil, err
	}
	frame, err := c.framer.ReadFrame()
	if err != nil {
		return nil, err
	}
	switch frame := frame.(type) {
	case *http2.WindowUpdateFrame:
		if frame.StreamID == 0 {
			c.window += int(frame.Increment)
		}
	case *http2.DataFrame:
		if frame.Length > 0 {
			err = c.framer.WriteWindowUpdate(0, frame.Length)
		}
	case *http2.SettingsFrame:
		if !frame.IsAck() {
			err = c.framer.WriteSettingsAck()
		}
	case *http2.PingFrame:
		if !frame.IsAck() {
			err = c.framer.WritePing(true, frame.Data)
		}
	case *http2.GoAwayFrame:
		err = fmt.Errorf("the member closed the connection with %v", frame.ErrCode)
	}
	return frame, err
}
