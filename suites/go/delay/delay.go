// Command etcd-delay delays the packets that the firewall puts into netfilter queue 0.
//
// It does the work of netem, which many kernels lack. The packets stay in the kernel, and this
// program only releases them in order. It prints "ready" when it has bound the queue.
package main

import (
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"syscall"
	"time"

	"suites/internal/must"
)

// These are from linux/netfilter/nfnetlink_queue.h.
const (
	packetMessage       = 0x300
	configMessage       = 0x302
	batchVerdictMessage = 0x303

	packetHeader  = 1
	verdictHeader = 2

	configCommand = 1
	configParams  = 2
	configLength  = 3
	configMask    = 4
	configFlags   = 5

	bindCommand  = 1
	copyMetadata = 1
	keepSegments = 4
	accept       = 1
)

const (
	packetsMax = 1 << 16
	// familyBytes is the size of the header that follows the netlink header.
	familyBytes = 4
)

type packet struct {
	id  uint32
	due time.Time
}

func attribute(kind uint16, value []byte) []byte {
	encoded := binary.NativeEndian.AppendUint16(nil, uint16(syscall.NLA_HDRLEN+len(value)))
	encoded = binary.NativeEndian.AppendUint16(encoded, kind)
	encoded = append(encoded, value...)
	return append(encoded, make([]byte, -len(encoded)&3)...)
}

func number(value uint32) []byte {
	return binary.BigEndian.AppendUint32(nil, value)
}

func send(socket int, kind uint16, attributes ...[]byte) {
	message := make([]byte, syscall.NLMSG_HDRLEN+familyBytes)
	for _, encoded := range attributes {
		message = append(message, encoded...)
	}
	binary.NativeEndian.PutUint32(message, uint32(len(message)))
	binary.NativeEndian.PutUint16(message[4:], kind)
	binary.NativeEndian.PutUint16(message[6:], syscall.NLM_F_REQUEST)

	must.Do(syscall.Sendto(socket, message, 0, &syscall.SockaddrNetlink{Family: syscall.AF_NETLINK}))
}

func bind() int {
	socket := must.Get(syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_RAW, syscall.NETLINK_NETFILTER))
	must.Do(syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_RCVBUFFORCE, 64<<20))

	send(socket, configMessage,
		attribute(configCommand, []byte{bindCommand, 0, 0, 0}),
		attribute(configParams, append(number(0), copyMetadata)),
		attribute(configLength, number(packetsMax)),
		attribute(configMask, number(keepSegments)),
		attribute(configFlags, number(keepSegments)))
	return socket
}

// receive reports each queued packet, with the time at which it may continue.
func receive(socket int, delay time.Duration, packets chan<- packet) {
	buffer := make([]byte, 1<<16)
	for {
		length, err := syscall.Read(socket, buffer)
		if err == syscall.EINTR {
			continue
		}
		must.Do(err)

		for _, message := range must.Get(syscall.ParseNetlinkMessage(buffer[:length])) {
			// The kernel puts the attribute with the packet's ID first.
			first := message.Data[familyBytes:]
			if message.Header.Type != packetMessage || binary.NativeEndian.Uint16(first[2:]) != packetHeader {
				log.Fatalf("netfilter has sent something other than a packet: %v", message)
			}
			packets <- packet{binary.BigEndian.Uint32(first[syscall.NLA_HDRLEN:]), time.Now().Add(delay)}
		}
	}
}

func main() {
	delay := flag.Duration("delay", 0, "how long each packet waits")
	flag.Parse()

	socket := bind()
	packets := make(chan packet, packetsMax)
	go receive(socket, *delay, packets)
	fmt.Println("ready")

	for next := range packets {
		time.Sleep(time.Until(next.due))
		send(socket, batchVerdictMessage, attribute(verdictHeader, append(number(accept), number(next.id)...)))
	}
}
