// This file carries calls to the JSON gateway over HTTP/1.1.

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"

	"google.golang.org/protobuf/encoding/protojson"

	"suites/internal/certs"
	"suites/internal/must"
)

// A gateway client uses one endpoint until a call fails, and then the next one.
type gateway struct {
	client    http.Client
	scheme    string
	endpoints []string
	current   atomic.Int64
	opened    atomic.Int64
}

func newGateway(to access) *gateway {
	g := &gateway{scheme: "http", endpoints: to.Endpoints}
	carrier := &http.Transport{DialContext: g.dial}
	if to.Certificates != "" {
		g.scheme = "https"
		carrier.TLSClientConfig = certs.Client(to.Certificates)
		carrier.TLSClientConfig.NextProtos = []string{"http/1.1"}
	}
	g.client.Transport = carrier
	return g
}

func (g *gateway) dial(ctx context.Context, network, address string) (net.Conn, error) {
	connection, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		g.opened.Add(1)
	}
	return connection, err
}

func (g *gateway) connections() int {
	return int(g.opened.Load())
}

func (g *gateway) send(ctx context.Context, sent call) error {
	current := g.current.Load()
	err := g.post(ctx, g.endpoints[int(current)%len(g.endpoints)], sent)
	if err != nil {
		g.current.CompareAndSwap(current, current+1)
	}
	return err
}

func (g *gateway) post(ctx context.Context, endpoint string, sent call) error {
	url := g.scheme + "://" + endpoint + sent.httpPath
	body := bytes.NewReader(must.Get(protojson.Marshal(sent.request)))
	request := must.Get(http.NewRequestWithContext(ctx, http.MethodPost, url, body))
	request.Header.Set("Content-Type", "application/json")
	if sent.token != "" {
		request.Header.Set("Authorization", sent.token)
	}
	if sent.requiresLeader {
		request.Header.Set("Grpc-Metadata-Hasleader", "true")
	}

	response, err := g.client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if sent.isStream && response.StatusCode == http.StatusOK {
		return readStream(response.Body, sent)
	}

	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, bytes.TrimSpace(text))
	}
	return decode(text, sent)
}

func readStream(body io.Reader, sent call) error {
	for messages := json.NewDecoder(body); ; {
		var message struct{ Result, Error json.RawMessage }
		if err := messages.Decode(&message); err != nil {
			return fmt.Errorf("the stream has ended: %w", err)
		}
		if message.Result == nil {
			return fmt.Errorf("the stream has failed: %s", message.Error)
		}
		if err := decode(message.Result, sent); err != nil {
			return err
		}
		if sent.more() {
			continue
		}

		// The response to a renewal ends here. Reading its end keeps the connection for the next call.
		if sent.method == renewMethod {
			_, _ = io.Copy(io.Discard, body)
		}
		return nil
	}
}

func decode(text []byte, sent call) error {
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, sent.response)
}
