// The scripts' names for the types of operations.d.ts, and types of their own.

type Operation = keyof API.Operations;
/** Params are the wildcards of an operation's route, and its query. */
type Params<K extends Operation> = API.Operations[K]['params'];
type In<K extends Operation> = API.Operations[K]['request'];
type Out<K extends Operation> = API.Operations[K]['response'];

/** Filled has fields that Go's types allow to be missing, and that the host always sends. */
type Filled<T, K extends keyof T> = Omit<T, K> & { [F in K]-?: NonNullable<T[F]> };

type Alert = API.Alert;
type AlertChannel = API.AlertChannel;
type Alerts = API.Alerts;
type AuditEntry = API.AuditEntry;
type AuditLog = API.AuditLog;
type Component = API.Component;
type Cost = API.Cost;
type Definition = API.Definition;
type Disk = API.Disk;
type Finding = API.Finding;
type Found = Filled<API.ImportFound, 'disks'>;
type Host = API.Host;
type HostEvent = API.Event;
type ImportStep = API.ImportStep & { found?: Found };
type Job = API.Job;
type NetworkPort = API.NetworkPort;
type Outage = API.Outage;
type ReportRow = API.ReportRow;
type Snapshot = API.Snapshot;
type Status = Filled<Omit<API.Status, 'vms'>, 'state'> & { vms: VM[] };
type UnitCheck = API.UnitCheck;
type User = API.User;
type VM = Filled<API.VMStatus, 'state' | 'label'>;
type VMBackup = API.VMBackup;
type VMBackups = API.VMBackups;
type VMHistory = API.History;
type Room = Partial<API.Report>;
type Settings = Omit<API.Settings, 'fields'> & { fields: Fields };

/** State is one of api.State..., or 'off' for a VM that is meant to be. */
type State = string;

/** Fields is host.json, an object within it, or a merge patch for it. */
type Fields = Record<string, any>;

/** Look asks the host for its state and shows that. */
type Look = () => Promise<void>;
