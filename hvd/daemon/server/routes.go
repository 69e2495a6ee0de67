package server

import (
	"cmp"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/duet-ft/duet/hvd/api"
	"github.com/duet-ft/duet/hvd/daemon/ops"
	"github.com/duet-ft/duet/hvd/daemon/page"
)

// Handler serves the web UI, and the operations to those who may ask for them.
func Handler(cfg Config) http.Handler {
	files, access := page.Handler(), newAccess(cfg)
	h := &handler{ops.Table{}, access.people}
	registerUsers(h.Table, cfg)
	accounts{cfg, access.people.door}.register(h.Table)
	ops.ListAudit.Register(h.Table, cfg.listAudit)
	ops.GetOpenAPI.Register(h.Table, serveOpenAPI)
	ops.OpenImport.Register(h.Table, h.imports())
	maps.Copy(h.Table, cfg.Operations)
	mux := h.mux()
	passOn(mux, cfg.Services, cfg.Log)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch op := operationOf(r); {
		case !strings.HasPrefix(r.URL.Path, "/v1/") && r.URL.Path != "/metrics":
			files.ServeHTTP(w, r)
		case r.URL.Path == "/v1/session":
			access.people.serve(w, r)
		default:
			access.serve(w, r, op, mux)
		}
	})
}

type handler struct {
	ops.Table
	people *sessions
}

func (h *handler) mux() *http.ServeMux {
	// These take more than call does: most are streams.
	own := map[*ops.Op]http.HandlerFunc{
		ops.OpenConsole.Op: h.console, ops.OpenScreen.Op: h.screen, ops.OpenVsock.Op: h.vsock, ops.RecordVM.Op: h.recording,
		ops.ImportDisk.Op: h.importDisk, ops.ResumeImport.Op: h.importRest, ops.ExportDisk.Op: h.exportDisk,
		ops.InsertCD.Op: h.insertCD, ops.ReadVM.Op: h.sendVM, ops.WriteVM.Op: h.receiveVM, ops.ChangeSettings.Op: h.changeSettings,
		ops.CheckImage.Op: call(ops.CheckImage.Op, h.checkImage), ops.PairHost.Op: call(ops.PairHost.Op, h.pair),
	}
	mux := http.NewServeMux()
	for _, op := range ops.All {
		switch plain, isPlain := h.Table[op].(http.HandlerFunc); {
		case h.Table[op] == nil:
			continue
		case isPlain:
			mux.Handle(op.Route, plain)
		case own[op] != nil:
			mux.Handle(op.Route, own[op])
		default:
			mux.Handle(op.Route, call(op, h.Table[op]))
		}
		if op.Out == ops.Binary {
			mux.HandleFunc(strings.Replace(op.Route, "GET", "HEAD", 1), onlyGet)
		}
	}
	mux.HandleFunc(unknownAction.Route, func(w http.ResponseWriter, r *http.Request) {
		known := strings.Join(slices.Sorted(maps.Keys(ops.Actions)), ", ")
		api.WriteError(w, api.Errorf(http.StatusNotFound, "a VM can be told to %s, and not to %.40q", known, r.PathValue("action")))
	})
	mux.HandleFunc("/", api.NotFound)
	return mux
}

// What isn't declared is for operators, and is recorded.
var (
	unknown       = &ops.Op{Role: api.RoleOperator}
	unknownAction = &ops.Op{Route: "POST /v1/vms/{name}/{action}", Role: api.RoleOperator, Audit: "{action} VM {name}"}
)

// declared finds routes whether or not this host serves them.
var declared = sync.OnceValues(func() (*http.ServeMux, map[string]*ops.Op) {
	mux, byRoute := http.NewServeMux(), map[string]*ops.Op{}
	for _, op := range append(slices.Clip(ops.All), unknownAction) {
		mux.Handle(op.Route, http.NotFoundHandler())
		byRoute[op.Route] = op
	}
	return mux, byRoute
})

func operationOf(r *http.Request) *ops.Op {
	mux, byRoute := declared()
	_, route := mux.Handler(r)
	return cmp.Or(byRoute[route], unknown)
}
