package partner

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/duet-ft/duet/ftlink/pairing"
	"github.com/duet-ft/duet/hvd/api"
)

// protocol is the ALPN name of pairing, which keeps other TLS clients out.
const protocol = "duet-pair"

func tlsConfig(cert tls.Certificate) *tls.Config {
	return &tls.Config{
		Certificates: []tls.Certificate{cert},
		MinVersion:   tls.VersionTLS13,
		NextProtos:   []string{protocol},
		ClientAuth:   tls.RequireAnyClientCert,
		// The pairing code authenticates the other side. TLS only proves that it owns its key.
		InsecureSkipVerify:     true,
		SessionTicketsDisabled: true,
	}
}

// secure completes the handshake. It returns the other side's key and a channel binding (RFC 9266).
func secure(ctx context.Context, c *tls.Conn) (key ed25519.PublicKey, binding []byte, err error) {
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, nil, err
	}
	s := c.ConnectionState()
	if s.NegotiatedProtocol != protocol || len(s.PeerCertificates) == 0 {
		return nil, nil, pairing.ErrFrame
	}
	key, ok := s.PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	if !ok {
		return nil, nil, fmt.Errorf("%w: its key isn't an Ed25519 key", pairing.ErrFrame)
	}
	binding, err = s.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32)
	return key, binding, err
}

// Join pairs with the host that shows code. It returns once both have each other's key.
func (s *Search) Join(ctx context.Context, code pairing.Code) (pairing.Side, error) {
	if err := s.cfg.Forbidden(); err != nil {
		return pairing.Side{}, err
	}
	n, err := s.candidate()
	if err != nil {
		return pairing.Side{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, runLimit)
	defer cancel()
	raw, err := s.dial(ctx, n)
	if err != nil {
		return pairing.Side{}, fmt.Errorf("host %s on %s: %w", n.Name, n.NIC, err)
	}
	defer raw.Close()
	stop := context.AfterFunc(ctx, func() { raw.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	peer, err := s.join(ctx, tls.Client(raw, s.tls), n.NIC, code)
	if err != nil {
		return peer, fmt.Errorf("pairing with host %s on %s: %w", n.Name, n.NIC, explainEOF(err))
	}
	s.Close()
	return peer, nil
}

// explainEOF replaces an EOF by an error that users understand.
func explainEOF(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("it ended the connection")
	}
	return err
}

func (s *Search) join(ctx context.Context, c *tls.Conn, nic string, code pairing.Code) (pairing.Side, error) {
	key, binding, err := secure(ctx, c)
	if err != nil {
		return pairing.Side{}, err
	}
	run, first, err := pairing.Join(pairing.Config{
		Self: s.self(), PeerKey: key, Binding: binding, Code: code, Secret: random48(), Settings: s.cfg.Settings(),
	})
	if err != nil {
		return pairing.Side{}, err
	}
	if _, err := c.Write(first.Append(nil)); err != nil {
		return pairing.Side{}, err
	}
	for {
		f, err := pairing.ReadFrame(c)
		if err != nil {
			return pairing.Side{}, err
		}
		out, err := run.Step(f)
		if err != nil {
			refuse(c, err)
			return pairing.Side{}, err
		}
		if settings, whole := run.Settings(); whole {
			peer, _ := run.Partner()
			if err := s.cfg.Pin(peer, nic, settings); err != nil {
				refuse(c, err)
				return peer, err
			}
			// The partner has stored this host already, so it can do without these frames.
			_ = send(c, out)
			return peer, nil
		}
		if err := send(c, out); err != nil {
			return pairing.Side{}, err
		}
	}
}

func send(c net.Conn, frames []pairing.Frame) error {
	var b []byte
	for _, f := range frames {
		b = f.Append(b)
	}
	_, err := c.Write(b)
	return err
}

// refuse sends the reason for ending the run, unless the other side has refused first.
func refuse(c net.Conn, err error) {
	if !errors.Is(err, pairing.ErrRefused) {
		_ = send(c, []pairing.Frame{pairing.Refusal(err.Error())})
	}
}

// serve runs the protocol on the host that shows the code.
func (s *Search) serve(ctx context.Context, raw net.Conn, nic string) {
	defer raw.Close()
	ctx, cancel := context.WithTimeout(ctx, runLimit)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { raw.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	c := tls.Server(raw, s.tls)
	key, binding, err := secure(ctx, c)
	if err != nil {
		return // It may be a port scan.
	}
	if err := s.cfg.Forbidden(); err != nil {
		refuse(c, err)
		return
	}
	s.mu.Lock()
	code, err := s.window.Take(time.Now())
	s.mu.Unlock()
	if err != nil {
		refuse(c, err)
		return
	}
	run, err := pairing.Show(pairing.Config{
		Self: s.self(), PeerKey: key, Binding: binding, Code: code, Secret: random48(), Settings: s.cfg.Settings(),
	})
	outcome := pairing.Untested
	if err == nil {
		err = s.show(c, run, nic)
		outcome = run.Outcome()
	}
	s.mu.Lock()
	s.window.Returned(code, outcome)
	s.window.Tick(time.Now(), random8())
	s.mu.Unlock()
	switch {
	case outcome == pairing.Wrong:
		s.cfg.Log(api.ReasonPairingRefused, "nic", nic)
	case err != nil && outcome == pairing.Right:
		s.cfg.Log(api.ReasonPairingUnfinished, "nic", nic, "error", explainEOF(err))
	}
}

// show passes frames to and from the run. It stores the partner before it sends the acceptance.
func (s *Search) show(c net.Conn, run *pairing.Run, nic string) error {
	pinned := false
	for {
		f, err := pairing.ReadFrame(c)
		if err != nil {
			return err
		}
		out, err := run.Step(f)
		if err != nil {
			refuse(c, err)
			return err
		}
		peer, proven := run.Partner()
		settings, whole := run.Settings()
		if proven && (!pinned || whole) {
			if err := s.cfg.Pin(peer, nic, settings); err != nil {
				refuse(c, err)
				return err
			}
			pinned = true
		}
		if whole {
			return nil
		}
		if err := send(c, out); err != nil {
			return err
		}
	}
}
