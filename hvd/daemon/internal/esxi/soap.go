package esxi

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/api"
)

const (
	callLimit = 30 * time.Second
	maxAnswer = 1 << 20
	envelope  = xml.Header + `<Envelope xmlns="http://schemas.xmlsoap.org/soap/envelope/"><Body>` +
		`<%s xmlns="urn:vim25">%s</%[1]s></Body></Envelope>`
)

var errNoSession = errors.New("ESXi has ended the session")

// result has what is used of the answers of all methods.
type result struct {
	Text string `xml:",chardata"`

	APIType   string `xml:"about>apiType"`
	Sessions  string `xml:"sessionManager"`
	Collector string `xml:"propertyCollector"`
	Index     string `xml:"searchIndex"`

	Properties []struct {
		Name  string `xml:"name"`
		Value value  `xml:"val"`
	} `xml:"propSet"`
	Missing typed `xml:"missingSet>fault>fault"`
}

type value struct {
	Text string   `xml:",chardata"`
	Refs []string `xml:"ManagedObjectReference"`
}

type typed struct {
	Type string `xml:"type,attr"`
}

type fault struct {
	Text   string `xml:"faultstring"`
	Detail struct {
		Kind typed `xml:",any"`
	} `xml:"detail"`
}

func (f *fault) Error() string {
	return fmt.Sprintf("ESXi answers %.200q", cmp.Or(f.Text, f.Detail.Kind.Type))
}

func element(name, text string) string {
	return fmt.Sprintf("<%s>%s</%[1]s>", name, html.EscapeString(text))
}

func ref(name, kind, id string) string {
	return fmt.Sprintf("<%s type=%q>%s</%[1]s>", name, kind, html.EscapeString(id))
}

func (v *VM) call(ctx context.Context, method, arguments string) (result, error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	body := strings.NewReader(fmt.Sprintf(envelope, method, arguments))
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+v.host+"/sdk", body)
	if err != nil {
		return result{}, err
	}
	r.Header.Set("Content-Type", "text/xml; charset=utf-8")
	r.Header.Set("SOAPAction", "urn:vim25/6.0")
	a, err := v.Client.Do(r)
	if untrusted, ok := errors.AsType[*api.Error](err); ok {
		return result{}, untrusted
	}
	var answer []byte
	if err == nil {
		defer a.Body.Close()
		answer, err = io.ReadAll(io.LimitReader(a.Body, maxAnswer))
	}
	if err != nil {
		return result{}, Transient{fmt.Errorf("this host can't reach ESXi: %w", err)}
	}
	if busy, ok := IsBusy(a); ok {
		return result{}, Transient{busy}
	}
	return parseAnswer(a.StatusCode, answer)
}

func parseAnswer(status int, b []byte) (result, error) {
	var answer struct {
		Body struct {
			Fault    *fault
			Response struct {
				Result result `xml:"returnval"`
			} `xml:",any"`
		}
	}
	err := xml.Unmarshal(b, &answer)
	switch r, f := answer.Body.Response.Result, answer.Body.Fault; {
	case r.Missing.Type == "NotAuthenticated", f != nil && f.Detail.Kind.Type == "NotAuthenticated":
		return r, errNoSession
	case f != nil:
		return r, f
	case r.Missing.Type != "":
		return r, &fault{Text: r.Missing.Type}
	case status >= http.StatusInternalServerError:
		return r, Transient{fmt.Errorf("ESXi answers %d %s", status, http.StatusText(status))}
	case err != nil || status != http.StatusOK:
		return r, fmt.Errorf("this server doesn't answer like an ESXi host (HTTP status %d)", status)
	default:
		return r, nil
	}
}

// properties reads some of a managed object.
func (v *VM) properties(ctx context.Context, kind, id string, names ...string) (map[string]value, error) {
	spec := element("type", kind)
	for _, name := range names {
		spec += element("pathSet", name)
	}
	r, err := v.call(ctx, "RetrieveProperties", ref("_this", "PropertyCollector", v.service.Collector)+
		"<specSet><propSet>"+spec+"</propSet><objectSet>"+ref("obj", kind, id)+"</objectSet></specSet>")
	values := map[string]value{}
	for _, p := range r.Properties {
		values[p.Name] = p.Value
	}
	return values, err
}
