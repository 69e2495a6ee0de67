package notify

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"github.com/duet-ft/duet/hvd/daemon/internal/alert"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

func mailSender(cfg *hostcfg.AlertMail, t trust) *sender {
	return &sender{
		target: strings.Join(cfg.To, ", ") + " via " + cfg.Address(),
		send: func(ctx context.Context, m alert.Message) error {
			msg, err := newMail(cfg, m)
			if err != nil {
				return err
			}
			client, err := connect(ctx, cfg, t)
			if err != nil {
				return err
			}
			return submit(client, msg)
		},
	}
}

func newMail(cfg *hostcfg.AlertMail, m alert.Message) (*mail.Msg, error) {
	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	if err := errors.Join(msg.From(cfg.From), msg.To(cfg.To...)); err != nil {
		return nil, err
	}
	// The library leaves ASCII as it is, and readers would decode what looks like an encoded word.
	msg.Subject(strings.ReplaceAll(m.Subject, "=?", "= ?"))
	msg.SetDateWithValue(m.At)
	from := msg.GetFrom()[0].Address
	msg.SetMessageIDWithValue(rand.Text() + from[strings.LastIndexByte(from, '@'):])
	msg.SetGenHeader("Auto-Submitted", "auto-generated") // RFC 3834: no vacation replies
	msg.SetBodyString(mail.TypeTextPlain, m.Body)
	return msg, nil
}

// connect returns a client that has TLS and is authenticated, as far as the settings ask for that.
func connect(ctx context.Context, cfg *hostcfg.AlertMail, t trust) (*smtp.Client, error) {
	conn, err := t.dial(ctx, "tcp", cfg.Address(), cfg.Security == "tls")
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(cfg.Address()) // it was dialed
	deadline, _ := ctx.Deadline()
	options := []mail.Option{
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil }),
		mail.WithTLSConfig(t.config(host)), mail.WithTLSPolicy(mail.TLSMandatory), mail.WithHELO(addressLiteral(conn)),
		mail.WithTimeout(time.Until(deadline) + time.Second), // ctx ends the attempt
	}
	if cfg.Security == "tls" || cfg.Security == "none" {
		options = append(options, mail.WithTLSPolicy(mail.NoTLS)) // that is, no STARTTLS
	}
	if cfg.User != "" {
		// The library would prefer NTLM and CRAM-MD5, which many accounts can't use.
		options = append(options, mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin),
			mail.WithUsername(cfg.User), mail.WithPassword(cfg.Password))
	}
	client, err := mail.NewClient(host, options...)
	if err != nil {
		return nil, err
	}
	return client.DialToSMTPClientWithContext(ctx)
}

// addressLiteral is the name in EHLO of a host without one in DNS (RFC 5321, section 4.1.4).
func addressLiteral(conn net.Conn) string {
	ip := conn.LocalAddr().(*net.TCPAddr).IP
	if ip.To4() == nil {
		return "[IPv6:" + ip.String() + "]"
	}
	return "[" + ip.String() + "]"
}

// submit sends to the recipients that the server takes. The library's Send gives up if it refuses
// one, so that a mailbox that was deleted would silence all alerts.
func submit(client *smtp.Client, msg *mail.Msg) error {
	from, fromErr := msg.GetSender(false)
	to, err := msg.GetRecipients()
	if err = cmp.Or(fromErr, err); err != nil {
		return err
	}
	if err := client.Mail(from); err != nil {
		return fmt.Errorf("the server refuses the sender %s: %w", from, err)
	}
	var refused error
	accepted := false
	for _, recipient := range to {
		if err := client.Rcpt(recipient); err != nil {
			refused = cmp.Or(refused, fmt.Errorf("the server refuses the recipient %s: %w", recipient, err))
		} else {
			accepted = true
		}
	}
	if !accepted {
		return refused
	}
	w, err := client.Data()
	if err == nil {
		_, err = msg.WriteTo(w)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		return fmt.Errorf("the server refuses the message: %w", err)
	}
	_ = client.Quit() // the server has the message
	if refused != nil {
		return fmt.Errorf("%w: %w", errPartly, refused)
	}
	return nil
}
