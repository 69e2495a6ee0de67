// Command server is process 1 of the small guest. It answers PING, GET, SET and INCR on Redis' port, and has each change on its disk before
// it answers. It reads that file never: a guest that has booted anew has forgotten all, which its clients notice.
//
// # Place
//
// image/smallguest puts it on the guest's disk; image/load are its clients. It imports nothing of ours.
package main

import (
	"bufio"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
)

// store is all keys, and the file with their changes.
type store struct {
	mu      sync.Mutex
	values  map[string]string
	changes *os.File
}

func main() {
	changes, err := os.OpenFile("/changes", os.O_WRONLY|os.O_CREATE|os.O_APPEND|os.O_SYNC, 0o644)
	if err != nil {
		log.Fatal(err)
	}
	l, err := net.Listen("tcp", ":6379")
	if err != nil {
		log.Fatal(err)
	}
	s := &store{values: map[string]string{}, changes: changes}
	for {
		conn, err := l.Accept()
		if err != nil {
			log.Fatal(err)
		}
		go s.serve(conn)
	}
}

func (s *store) serve(conn net.Conn) {
	defer conn.Close()
	for in := bufio.NewScanner(conn); in.Scan(); {
		words := strings.Fields(in.Text())
		if count, array := strings.CutPrefix(in.Text(), "*"); array { // of strings, each behind a line with its length
			words = nil
			for n, _ := strconv.Atoi(count); n > 0 && in.Scan() && in.Scan(); n-- {
				words = append(words, in.Text())
			}
		}
		if _, err := io.WriteString(conn, s.answer(words)+"\r\n"); err != nil {
			return
		}
	}
}

func (s *store) answer(words []string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case len(words) == 1 && words[0] == "PING":
		return "+PONG"
	case len(words) == 2 && words[0] == "GET":
		if value, ok := s.values[words[1]]; ok {
			return fmt.Sprintf("$%d\r\n%s", len(value), value)
		}
		return "$-1"
	case len(words) == 3 && words[0] == "SET":
		s.set(words[1], words[2])
		return "+OK"
	case len(words) == 2 && words[0] == "INCR":
		n, _ := strconv.Atoi(s.values[words[1]]) // a new key counts from 0
		s.set(words[1], strconv.Itoa(n+1))
		return ":" + s.values[words[1]]
	}
	return "-ERR unknown command"
}

func (s *store) set(key, value string) {
	if _, err := fmt.Fprintln(s.changes, key, value); err != nil {
		log.Fatal(err)
	}
	s.values[key] = value
}
