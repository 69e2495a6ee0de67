// What the host's API answers, for those who check the page's scripts. The fields are those of the Go types in hvd/api.

type Grade = 'ok' | 'missing' | 'broken';

/** State is one of api.State..., or 'off' for a VM that is meant to be. */
type State = 'ok' | 'warning' | 'failed' | 'unknown' | 'off';

interface Component { kind: string; host?: string; name?: string; state: State; text: string; fix?: string }

interface Host {
  name: string; version: string; build?: string; volume: string; kvm: string;
  peer?: string; session?: string; session_reason?: string; session_since?: string; path?: string;
  key: string; drained?: boolean; trouble?: string; ups?: string; max_cpus?: number; max_cpus_why?: string;
  code?: string; code_until?: string; heard?: { name: string; nic: string; shows?: boolean }[];
}

interface Partner { name: string; version: string; addresses?: string[]; drained?: boolean; trouble?: string }

interface Status {
  at: string; state: State; grade: Grade; sentence: string; since?: string; more?: string;
  host: Host; partner?: Partner; vms: VM[]; components?: Component[]; user?: User;
}

interface User { name: string; role: 'viewer' | 'operator'; added?: string; token?: string; pending?: string }

interface Finding { what: string; state: State; grade: Grade; line: string }

/** VM is api.VMStatus: the VM with what both hosts know of it, in words. */
interface VM extends Upkeep {
  name: string; role: string; live: boolean; protected: boolean; error?: string;
  grade: Grade; line: string; since?: string; runs_on?: string; copy_on?: string; copy_lag_ms?: number; can?: string[];
  state: State; label: string; fix?: string; addresses?: string[]; condition?: string; up?: boolean; copy_percent?: number;
  memory_mib?: number; mac?: string; address?: string; cmdline?: string; booted?: string; screen?: boolean; disks?: Disk[]; clock_ns?: number;
  checkpoints?: { count: number; pause_median_ms: number; slowed_percent: number };
  cpu?: string; cpus?: number; protection?: string; boot?: string; nics?: NIC[]; cd?: string; cloud_init?: boolean;
  failover?: { at: string; live_ms: number }; last_backup?: string; guest_agent?: string; guest_addresses?: string[];
  disk_work?: { disk?: string; state?: string; doing?: string; percent?: number };
}

interface Disk {
  vm: string; name: string; size_bytes: number; state: string; doing?: string; percent?: number; error?: string; note?: string; cd?: boolean;
  findings?: { reason: string; effect: string; text: string; cure: string; mend?: Record<string, string> }[];
}

/** Job's state 'lost' is the web UI's own, for one that has vanished while it ran. */
interface Job {
  id: string; kind: string; host: string; vm?: string; target?: string; state: 'running' | 'done' | 'failed' | 'lost';
  phase?: string; done_bytes: number; total_bytes: number; seconds_left?: number; started: string; ended?: string; text?: string; reason?: string;
}

interface VMBackups { destination?: string; next?: string; backups: VMBackup[] | null; unusable?: VMBackup[] }

interface VMBackup {
  problem?: string;
  id: string; vm: string; time: string; parent?: string; consistency: string; note?: string; encrypted?: boolean;
  disk_bytes: number; stored_bytes: number; damaged?: boolean; foreign?: boolean;
}

interface Snapshot { vm: string; name: string; time: string; consistency: string; note?: string; disk_bytes: number }

interface ImageCheck { what: string; note?: string }

interface NIC { mac?: string; vlan?: number; mtu?: number }

/** Upkeep is what a definition says of when a VM starts by itself, counts as up, and is restarted. */
interface Upkeep { start?: { after?: string[]; delay?: string; timeout?: string }; up_port?: number; up_address?: string; restart_hung?: string; no_freeze?: boolean }

/** Definition is volume.Definition, as far as the page's forms have it. */
interface Definition extends NIC, Upkeep {
  memory_mib?: number; cmdline?: string; cpu?: string; boot?: string; cd?: string; more_nics?: NIC[];
  cpus?: number; protection?: string; output?: string;
  cloud_init?: { hostname?: string; ssh_keys?: string[]; user_data?: string; network?: string };
}

/** Found is api.ImportFound. */
interface Found {
  bios?: boolean; left_out?: string[];
  name?: string; memory_mib?: number; processors?: number; uefi?: boolean; macs?: string[]; disks: { size_bytes: number; empty?: boolean }[];
}

interface ImportStep {
  read?: { file: number; at: number; bytes: number }; progress?: { disk: string; verifying?: boolean; done_bytes: number; size_bytes: number };
  filled?: Disk; found?: Found; error?: string;
}

interface HostEvent {
  at: string; host?: string; vm?: string; kind?: string; from?: string; role?: string; what: string;
  text?: string; importance?: string; meaning?: string; cure?: string;
}

interface Outage { vms: string[]; from?: string; to?: string; importance: string; text: string }

interface Room { size_bytes?: number; free_bytes?: number; largest_bytes?: number }

interface Report extends Room { rows: ReportRow[] | null; verdict: string }

interface Alert { reason: string; severity: State; text: string; fix?: string; since: string; until?: string }

interface AlertChannel { kind: string; host?: string; target: string; error?: string; delivered?: string; queued?: number }

interface Alerts { active: Alert[] | null; resolved: Alert[] | null; channels: AlertChannel[] | null }

interface AuditEntry {
  at: string; host: string; user?: string; via?: 'token' | 'web-ui'; address: string; request: string; action?: string;
  outcome: string; reason?: string; error?: string; count?: number; until?: string;
}

interface AuditLog { entries: AuditEntry[] | null; missing?: string }

/** VMHistory is api.History. */
interface VMHistory {
  times: number[] | null; series: Record<string, (number | null)[]> | null; moves: { at: string; kind: string; to: string }[] | null;
}

interface Cost {
  note?: string; samples: number; median_ms: number; p99_ms: number; volume_median_ms: number; volume_p99_ms: number;
  parts: { label: string; ms: number }[] | null; advice: string[] | null;
}

/** Fields is host.json, an object within it, or a merge patch for it. */
type Fields = Record<string, any>;

interface Settings {
  host: string; fields: Fields; secrets: string[] | null; shared: string[] | null; ports: NetworkPort[] | null; addresses: string[] | null;
  changed?: string[]; restart?: string[]; unconfirmed?: { fields: string[]; seconds_left?: number }; undone?: string; note?: string;
}

interface NetworkPort { name: string; mac: string; carrier: boolean; use?: string }

interface Unit { target: string; lun: number; size_bytes?: number; error?: string }

interface ReportRow { name: string; value: string; trouble?: string }

interface UnitCheck { rows: ReportRow[] | null; verdict: string; ok: boolean; content: 'empty' | 'duet' | 'foreign' }

/** Look asks the host for its state and shows that. */
type Look = () => Promise<void>;
