package daemon

import "github.com/duet-ft/duet/hvd/daemon/server"

// auditor keeps the audit log.
type auditor struct{ d *instance }

func newAuditor(d *instance) *auditor { return &auditor{d} }

// configure connects a server to the audit log.
func (a *auditor) configure(cfg *server.Config) { cfg.Asked = a.d.report.Asked }

// close is called when the servers have ended.
func (a *auditor) close() {}
