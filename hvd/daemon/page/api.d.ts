// The scripts' own types, and those of operations.d.ts that they narrow.

type Operation = keyof API.Operations;
/** Params are the wildcards of an operation's route, and its query. */
type Params<K extends Operation> = API.Operations[K]['params'];
type In<K extends Operation> = API.Operations[K]['request'];
type Out<K extends Operation> = API.Operations[K]['response'];

/** Filled has fields that Go's types allow to be missing, and that the host always sends. */
type Filled<T, K extends keyof T> = Omit<T, K> & { [F in K]-?: NonNullable<T[F]> };

type Found = Filled<API.ImportFound, 'disks'>;
type ImportStep = API.ImportStep & { found?: Found };
type Status = Filled<Omit<API.Status, 'vms'>, 'state'> & { vms: VM[] };
type VM = Filled<API.VMStatus, 'state' | 'label'>;
type Room = Partial<API.Report>;
type Settings = Omit<API.Settings, 'fields'> & { fields: Fields };

/** State is one of api.State..., or 'off' for a VM that is meant to be. */
type State = string;

/** Fields is host.json, an object within it, or a merge patch for it. */
type Fields = Record<string, any>;

/** Look asks the host for its state and shows that. */
type Look = () => Promise<void>;
