package notify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/duet-ft/duet/ftlink/wire"
	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

const (
	// maxSyslog is the size that receivers should accept (RFC 5424, section 6.1), in bytes.
	maxSyslog = 2048
	// refusalWait is how long a refusal is waited for: syslog has no acknowledgement.
	refusalWait    = 500 * time.Millisecond
	facilityDaemon = 3
)

func syslogSender(cfg *hostcfg.AlertSyslog, t trust) *sender {
	transport := cmp.Or(cfg.Transport, "udp")
	return &sender{target: transport + "://" + cfg.Address(), send: func(ctx context.Context, m alert.Message) error {
		network, record := "udp", syslogRecord(m)
		if transport != "udp" { // octet counting: RFC 5425, 4.3, and RFC 6587, 3.4.1
			network, record = "tcp", fmt.Sprint(len(record), " ", record)
		}
		conn, err := t.dial(ctx, network, cfg.Address(), transport == "tls")
		if err != nil {
			return err
		}
		defer conn.Close() // with TLS's close_notify
		if _, err := io.WriteString(conn, record); err != nil {
			return err
		}
		if err := conn.SetReadDeadline(time.Now().Add(refusalWait)); err != nil {
			return err
		}
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, io.EOF) {
			return err
		}
		return nil
	}}
}

// syslogRecord is a message in one line of RFC 5424. All text follows the "-" that stands for no
// structured data.
func syslogRecord(m alert.Message) string {
	// Syslog's severities 3, 4 and 5 are error, warning and notice.
	severity := cmp.Or(map[string]int{api.StateFailed: 3, api.StateWarning: 4}[m.Severity], 5)
	host := m.Host
	if !wire.IsHostName(host) {
		host = "-"
	}
	record := fmt.Sprintf("<%d>1 %s %s duet - %s - %s", 8*facilityDaemon+severity, m.At.UTC().Format("2006-01-02T15:04:05.000Z"),
		host, m.Kind, strings.Join(strings.Fields(m.Body), " "))
	return strings.ToValidUTF8(record[:min(len(record), maxSyslog)], "")
}
