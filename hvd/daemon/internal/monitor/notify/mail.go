package notify

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"slices"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"github.com/duet-ft/duet/hvd/daemon/internal/monitor/alert"
	"github.com/duet-ft/duet/hvd/hostcfg"
)

func mailSender(cfg *hostcfg.AlertMail, t trust) *sender {
	session := func(then func(*smtp.Client, *mail.Msg, alert.Message) error) *sender {
		return &sender{target: strings.Join(cfg.To, ", ") + " via " + cfg.Address(), send: func(ctx context.Context, m alert.Message) error {
			msg, err := newMail(cfg, m)
			if err != nil {
				return err
			}
			client, err := connect(ctx, cfg, t)
			if err != nil {
				return err
			}
			defer client.Quit() // the outcome is known by then
			return then(client, msg, m)
		}}
	}
	s := session(new(progress).submit)
	s.probe = session(probeMail)
	return s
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
	if errors.As(err, new(tls.RecordHeaderError)) { // providers often call STARTTLS "TLS"
		conn.Close()
		upgraded := *cfg
		upgraded.Server, upgraded.Security = cfg.Address(), "starttls"
		return connect(ctx, &upgraded, t)
	}
	if err != nil {
		return nil, err
	}
	host, _, _ := net.SplitHostPort(cfg.Address()) // Dial has accepted the address
	deadline, _ := ctx.Deadline()
	options := []mail.Option{
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) { return conn, nil }),
		mail.WithTLSConfig(t.config(host)), mail.WithTLSPolicy(mail.TLSMandatory), mail.WithHELO(addressLiteral(conn)),
		mail.WithTimeout(time.Until(deadline) + time.Second), // ctx ends the attempt first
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

// envelope is the server's response to the recipients.
type envelope struct {
	accepted          []string
	refused, deferred error // the first of each
}

// offer sends the sender and all recipients that aren't in skip. The library's Send isn't used, as
// it gives up if one is refused: a deleted mailbox would then silence all alerts.
func offer(client *smtp.Client, msg *mail.Msg, skip []string) (e envelope, err error) {
	from, fromErr := msg.GetSender(false)
	to, err := msg.GetRecipients()
	if err = cmp.Or(fromErr, err); err != nil {
		return e, err
	}
	if err := client.Mail(from); err != nil {
		return e, fmt.Errorf("the server refuses the sender %s: %w", from, err)
	}
	for _, recipient := range to {
		if slices.Contains(skip, recipient) {
			continue
		}
		var reply *textproto.Error
		switch err := client.Rcpt(recipient); {
		case err == nil:
			e.accepted = append(e.accepted, recipient)
		case !errors.As(err, &reply):
			return e, err
		case reply.Code/100 == 4:
			e.deferred = cmp.Or(e.deferred, fmt.Errorf("the server defers the recipient %s: %w", recipient, err))
		default:
			e.refused = cmp.Or(e.refused, fmt.Errorf("the server refuses the recipient %s: %w", recipient, err))
		}
	}
	return e, nil
}

// verdict returns the outcome of a message that has reached that many recipients.
func (e envelope) verdict(reached int) error {
	switch {
	case reached == 0:
		return cmp.Or(e.refused, e.deferred)
	case e.deferred != nil:
		return fmt.Errorf("%w: %w", errDeferred, e.deferred)
	case e.refused != nil:
		return fmt.Errorf("%w: %w", errPartly, e.refused)
	}
	return nil
}

func probeMail(client *smtp.Client, msg *mail.Msg, _ alert.Message) error {
	e, err := offer(client, msg, nil)
	e.deferred = nil // greylisting is no fault
	return cmp.Or(err, e.verdict(len(e.accepted)))
}

// progress records who has received a message that is being repeated for a deferred recipient. It
// needs no lock, as a channel has at most one delivery of alerts in progress.
type progress struct {
	news    string
	reached []string
}

func (p *progress) submit(client *smtp.Client, msg *mail.Msg, m alert.Message) error {
	news := m.At.Format(time.DateOnly) // the next day's reminder goes to everyone again
	for _, a := range m.Alerts {
		news += fmt.Sprintln(a.Key, a.Since.Unix(), a.Until != nil)
	}
	if m.Kind == alert.KindTest {
		p = new(progress)
	} else if news != p.news {
		*p = progress{news: news}
	}
	e, err := offer(client, msg, p.reached)
	if err != nil {
		return err
	}
	if len(e.accepted) > 0 {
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
	}
	p.reached = append(p.reached, e.accepted...)
	err = e.verdict(len(p.reached))
	if e.deferred == nil {
		*p = progress{}
	}
	return err
}
