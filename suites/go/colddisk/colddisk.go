// Command etcd-colddisk mounts a file system whose reads are as slow as those of a cloud disk.
//
// It is ext4 on a loop device, whose file this program serves from memory with FUSE. Each read that
// misses the page cache therefore waits, whether it comes from a system call or from a memory map.
// The program prints "ready", and unmounts everything when its input is closed. It needs root.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"suites/internal/must"
)

const (
	diskBytes      = 4 << 30
	readLatency    = 500 * time.Microsecond
	bytesPerSecond = 125e6
	// readsMax is the number of reads that can wait at the same time.
	readsMax = 128
)

// An image is the content of the disk. Writes are not delayed.
type image struct {
	fs.Inode
	content []byte

	mutex sync.Mutex
	// idle is when the disk has transferred all reads so far.
	idle time.Time
}

func (*image) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, diskBytes
	return 0
}

func (*image) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, 0, 0
}

func (*image) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }

func (i *image) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	return uint32(copy(i.content[offset:], data)), 0
}

func (i *image) Read(_ context.Context, _ fs.FileHandle, buffer []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	i.mutex.Lock()
	if now := time.Now(); i.idle.Before(now) {
		i.idle = now
	}
	i.idle = i.idle.Add(time.Duration(float64(len(buffer)) / bytesPerSecond * float64(time.Second)))
	due := i.idle.Add(readLatency)
	i.mutex.Unlock()

	// Go's timers would round the wait up to a millisecond.
	for time.Now().Before(due) {
		pause := syscall.NsecToTimespec(max(0, time.Until(due).Nanoseconds()))
		_ = syscall.Nanosleep(&pause, nil)
	}
	return fuse.ReadResultData(buffer[:copy(buffer, i.content[offset:])]), 0
}

// run panics if the command fails, so that the deferred calls of main still unmount the disk.
func run(name string, args ...string) string {
	output, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		log.Panicf("%s has failed: %v: %s", name, err, output)
	}
	return strings.TrimSpace(string(output))
}

// serve offers the image as the file "image" in a directory.
func serve(dir string) *fuse.Server {
	content := must.Get(syscall.Mmap(-1, 0, diskBytes, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE))
	root := &fs.Inode{}
	options := &fs.Options{OnAdd: func(ctx context.Context) {
		root.AddChild("image", root.NewPersistentInode(ctx, &image{content: content}, fs.StableAttr{}), false)
	}}
	options.DirectMountStrict = true
	options.MaxBackground = readsMax
	options.ExtraCapabilities = fuse.CAP_ASYNC_DIO

	must.Do(os.MkdirAll(dir, 0o700))
	return must.Get(fs.Mount(dir, root, options))
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("name the directory at which to mount the disk")
	}
	target := os.Args[1]
	must.Do(os.MkdirAll(target, 0o700))

	backing := target + ".backing"
	server := serve(backing)
	defer func() { must.Do(server.Unmount()) }()

	device := run("losetup", "--find", "--show", "--direct-io=on", filepath.Join(backing, "image"))
	defer run("losetup", "--detach", device)
	run("mkfs.ext4", "-q", "-E", "nodiscard,lazy_journal_init", device)
	run("mount", "-o", "noinit_itable", device, target)
	defer run("umount", target)

	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin)
}
