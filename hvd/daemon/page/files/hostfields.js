// The fields of a host's settings in groups, with their labels. A path is that of host.json.

/**
 * @typedef {object} Field
 * @property {string} path
 * @property {string} label
 * @property {Kind} [kind] text, if left out
 * @property {string} [empty] what applies while it is empty
 * @property {string} [hint]
 * @property {boolean} [rare] it is folded away while it is empty
 * @property {boolean} [secret] the host never reveals its value
 * @property {boolean} [once] it can't change once it is set
 * @property {boolean} [optional] emptying it doesn't remove the object that it is in
 * @property {boolean} [spaces] the items of its list may contain spaces
 * @property {(first: string) => boolean} [when] it applies only if the first field has such a value
 * @property {Record<string, string>} [choices] labels by value, beside the default
 * @property {Field[]} [columns] of each row
 */

/** @typedef {'number' | 'choice' | 'flag' | 'list' | 'port' | 'rows' | 'password' | 'file'} Kind */
/** @typedef {{ title: string, empty: string, fields: Field[] }} Group */

/** @satisfies {Record<string, Group>} */
export const groups = {
  network: {
    title: 'Networks',
    empty: 'DHCP on the first port',
    fields: [
      { path: 'static.address', label: 'IPv4 address', empty: 'by DHCP', hint: 'With its prefix length, such as 192.0.2.10/24.' },
      { path: 'static.gateway', label: 'Gateway' },
      { path: 'static.dns', label: 'DNS servers', kind: 'list', hint: 'Up to 3, with commas between.' },
      {
        path: 'storage',
        label: 'Storage port',
        kind: 'rows',
        hint: 'Without one, the iSCSI target is reached over your network.',
        columns: [
          { path: 'nic', label: 'Port', kind: 'port', empty: 'choose one' },
          { path: 'address', label: 'Address', empty: 'by DHCP' },
          { path: 'mtu', label: 'MTU', kind: 'number', empty: '1500' },
        ],
      },
      { path: 'management', label: 'Port to your network', kind: 'port', empty: 'the first one', rare: true },
      { path: 'direct', label: 'Port to the other host', kind: 'port', empty: 'where it is found', rare: true },
      { path: 'static.address6', label: 'IPv6 address', empty: 'from the router', hint: 'Such as 2001:db8::10/64.', rare: true },
      { path: 'static.gateway6', label: 'IPv6 gateway', rare: true },
      { path: 'vlan', label: 'VLAN', kind: 'number', empty: 'untagged', hint: 'Of the host and its virtual machines.', rare: true },
      { path: 'mtu', label: 'MTU', kind: 'number', empty: '1500', hint: '9000 for jumbo frames.', rare: true },
      { path: 'bond.nics', label: 'Bonded ports', kind: 'list', hint: 'More cables to your network, such as eth2.', rare: true },
      { path: 'bond.lacp', label: 'The bond uses LACP', kind: 'flag', rare: true },
    ],
  },
  volume: {
    title: 'iSCSI volume',
    empty: 'None yet: the setup wizard finds and formats one',
    fields: [
      { path: 'volume.portal', label: 'Target address', hint: "An IP address, with a port if it isn't 3260." },
      { path: 'volume.target', label: 'Target name', hint: 'Such as iqn.2026-01.example:duet.' },
      { path: 'volume.lun', label: 'LUN', kind: 'number', empty: '0' },
      { path: 'volume.user', label: 'CHAP user', rare: true },
      { path: 'volume.secret', label: 'CHAP secret', secret: true, rare: true },
      { path: 'volume.target_user', label: 'Mutual CHAP user', rare: true },
      { path: 'volume.target_secret', label: 'Mutual CHAP secret', secret: true, rare: true },
      { path: 'volume.portal2', label: 'Second target address', hint: 'Another path to the same target.', rare: true },
      { path: 'volume.digests', label: 'Require iSCSI digests', kind: 'flag', rare: true },
    ],
  },
  ups: {
    title: 'UPS',
    empty: 'None',
    fields: [
      { path: 'ups.server', label: 'NUT server', hint: "The server of Network UPS Tools, with a port if it isn't 3493." },
      { path: 'ups.name', label: 'UPS name', hint: 'As that server calls it.' },
      { path: 'ups.user', label: 'NUT user', hint: 'With a login, the server waits for this host before it cuts the power.' },
      { path: 'ups.password', label: 'NUT password', secret: true },
      { path: 'ups.shutdown_after_minutes', label: 'Minutes on battery', kind: 'number', optional: true, hint: 'Shut down after this time, before your NAS does. Empty: when the battery is low.' },
    ],
  },
  time: {
    title: 'Time',
    empty: 'The time servers of DHCP, the router and pool.ntp.org',
    fields: [{ path: 'ntp', label: 'Time servers', kind: 'list', hint: 'Up to 8 names or addresses, with commas between.' }],
  },
  syslog: {
    title: 'Syslog',
    empty: 'None',
    fields: [
      { path: 'syslog.server', label: 'Syslog server', hint: "It gets the logs by TLS. With a port if it isn't 6514." },
      { path: 'syslog.fingerprint', label: 'Certificate fingerprint', hint: 'SHA-256. Not needed if a public authority has signed the certificate.' },
    ],
  },
  proxy: {
    title: 'Proxy',
    empty: 'None',
    fields: [
      { path: 'proxy.url', label: 'HTTP proxy', hint: 'For webhooks, the heartbeat, updates, imports and S3, such as http://192.0.2.8:3128.' },
      { path: 'proxy.user', label: 'Proxy user' },
      { path: 'proxy.password', label: 'Proxy password', secret: true },
      { path: 'proxy.bypass', label: 'No proxy for', kind: 'list', hint: 'Domains and networks. Private addresses are always reached directly.' },
    ],
  },
  password: {
    title: 'Password',
    empty: 'The one from the installation',
    fields: [{ path: 'password', label: 'New password', kind: 'password', secret: true, hint: '8 characters or more.' }],
  },
  token: {
    title: 'API token',
    empty: 'The one that the host made',
    fields: [{ path: 'token', label: 'New token', secret: true, hint: 'For scripts: 16 characters or more. The old one stops working.' }],
  },
  certificate: {
    title: 'Certificate',
    empty: 'Self-signed',
    fields: [
      { path: 'certificate', label: 'Certificate and private key', kind: 'file', secret: true, hint: 'PEM, DER or PFX, in one file or several.' },
      { path: 'certificate_password', label: 'Password of the PFX file', secret: true },
    ],
  },
  updateKey: {
    title: 'Update key',
    empty: 'None: no update is accepted',
    fields: [{ path: 'update_key', label: 'Public key', kind: 'file', once: true, hint: 'The content of root.pub. Only flashing the hosts anew changes it later.' }],
  },
  advanced: {
    title: 'Name and advanced',
    empty: 'Defaults',
    fields: [
      { path: 'name', label: 'Host name', hint: 'Lower-case letters, digits and hyphens.' },
      { path: 'stall_limit_ms', label: 'Stall limit in ms', kind: 'number', empty: '400', hint: 'How long the other host may stand still without a failover: 50 to 2000.' },
      { path: 'plain_http', label: "Serve gokrazy's page on port 80 without TLS", kind: 'flag' },
      { path: 'peer.name', label: "Partner's name", hint: 'Pairing fills this in.', rare: true },
      { path: 'peer.key', label: "Partner's public key", rare: true },
    ],
  },
};

/** @satisfies {Record<string, Group>} */
export const alertGroups = {
  mail: {
    title: 'Mail',
    empty: 'None',
    fields: [
      { path: 'alerts.mail.server', label: 'SMTP server', hint: "With a port if it isn't 587 for STARTTLS, 465 for TLS or 25 without." },
      { path: 'alerts.mail.security', label: 'Encryption', kind: 'choice', empty: 'STARTTLS', choices: { tls: 'TLS', none: 'None' }, optional: true },
      { path: 'alerts.mail.from', label: 'From' },
      { path: 'alerts.mail.to', label: 'To', kind: 'list', hint: 'Up to 16 addresses, with commas between.' },
      { path: 'alerts.mail.user', label: 'User', optional: true },
      { path: 'alerts.mail.password', label: 'Password', secret: true, optional: true },
    ],
  },
  webhook: {
    title: 'Webhook',
    empty: 'None',
    fields: [{ path: 'alerts.webhook.url', label: 'URL', secret: true, hint: 'Of Slack, Teams, Discord, Google Chat, ntfy, Telegram (with ?chat_id=) or PagerDuty (with ?routing_key=). Any other gets JSON, by POST.' }],
  },
  alertSyslog: {
    title: 'Syslog',
    empty: 'None',
    fields: [
      { path: 'alerts.syslog.server', label: 'Server', hint: "With a port if it isn't 514, or 6514 for TLS." },
      { path: 'alerts.syslog.transport', label: 'Transport', kind: 'choice', empty: 'UDP', choices: { tcp: 'TCP', tls: 'TLS' }, optional: true },
    ],
  },
  heartbeat: {
    title: 'Heartbeat',
    empty: 'None: nobody is notified if both hosts are down',
    fields: [
      { path: 'alerts.heartbeat.url', label: 'URL', secret: true, hint: 'Of a monitoring service that notifies you when the requests stop.' },
      { path: 'alerts.heartbeat.interval_s', label: 'Interval in seconds', kind: 'number', empty: '60', optional: true },
    ],
  },
  alertOptions: {
    title: 'Delay and CA',
    empty: 'After 5 minutes; public CAs',
    fields: [
      { path: 'alerts.after_minutes', label: 'Delay in minutes', kind: 'number', empty: '5', optional: true, hint: 'How long a VM is down or unprotected before an alert is sent.' },
      { path: 'alerts.ca', label: 'CA certificate', kind: 'file', optional: true, hint: "In PEM format, for servers whose certificates no public CA has signed." },
    ],
  },
};

const s3 = (/** @type {string} */ url) => /^\W*(s3|https?):/i.test(url);
const sftp = (/** @type {string} */ url) => !s3(url);

/** @satisfies {Record<string, Group>} */
export const backupGroups = {
  destination: {
    title: 'Destination',
    empty: 'None: SFTP or S3',
    fields: [
      { path: 'backup.url', label: 'URL', hint: 'sftp://user@host/path or s3://host/bucket/prefix. Emptying it removes all backup settings; the backups stay.' },
      { path: 'backup.password', label: 'Password', secret: true, optional: true, when: sftp },
      { path: 'backup.ssh_key', label: 'SSH private key', kind: 'file', secret: true, optional: true, when: sftp, hint: 'Instead of a password. It must have no passphrase.' },
      { path: 'backup.host_key', label: 'SSH host key', kind: 'file', optional: true, rare: true, when: sftp, hint: "The server's public key or SHA256 fingerprint. If empty, you review it after saving." },
      { path: 'backup.access_key', label: 'Access key', optional: true, when: s3 },
      { path: 'backup.secret_key', label: 'Secret key', secret: true, optional: true, when: s3 },
      { path: 'backup.region', label: 'Region', optional: true, when: s3, hint: 'Such as eu-central-1, if the server needs one.' },
      { path: 'backup.plain_http', label: 'Connect without TLS', kind: 'flag', optional: true, rare: true, when: s3 },
      { path: 'backup.ca', label: 'CA certificate', kind: 'file', optional: true, rare: true, when: s3, hint: 'In PEM format, for a server whose certificate no public CA has signed.' },
    ],
  },
  schedule: {
    title: 'Schedule',
    empty: 'None: backups are made only on request',
    fields: [
      { path: 'backup.at', label: 'Times', kind: 'list', spaces: true, optional: true, hint: 'Such as 02:00, Sun 02:00 or Mon-Fri 22:30, separated by commas.' },
      { path: 'backup.time_zone', label: 'Time zone', empty: 'UTC', optional: true, hint: `This browser's is ${Intl.DateTimeFormat().resolvedOptions().timeZone}.` },
      { path: 'backup.exclude', label: 'Excluded VMs', kind: 'list', optional: true, hint: 'Names, separated by commas. All other VMs are backed up.' },
      { path: 'backup.no_verify', label: "Don't verify scheduled backups", kind: 'flag', optional: true },
      { path: 'backup.rate_mib', label: 'Rate limit in MiB/s', kind: 'number', empty: '100', optional: true },
    ],
  },
  retention: {
    title: 'Retention',
    empty: 'All backups are kept',
    fields: [
      { path: 'backup.keep_last', label: 'Keep last', kind: 'number', optional: true, hint: 'Per VM. Once any of these four is set, backups that none of them keeps are deleted.' },
      { path: 'backup.keep_daily', label: 'Keep daily', kind: 'number', optional: true, hint: 'The newest backup of each of that many days.' },
      { path: 'backup.keep_weekly', label: 'Keep weekly', kind: 'number', optional: true },
      { path: 'backup.keep_monthly', label: 'Keep monthly', kind: 'number', optional: true },
    ],
  },
  encryption: {
    title: 'Encryption',
    empty: 'None',
    fields: [{
      path: 'backup.encrypt',
      label: 'Public keys',
      kind: 'list',
      optional: true,
      hint: 'Each begins with age1; "duet backup key FILE" makes one. Keep its key file away from the pair: nothing can be restored without it.',
    }],
  },
};

/**
 * covers says whether one of the names is that path, a part of it, or the object around it.
 * @param {string[] | null | undefined} names
 * @param {string} path
 */
export const covers = (names, path) => (names ?? []).some((name) => `${path}.`.startsWith(`${name}.`) || name.startsWith(`${path}.`));

/**
 * valueAt is the value of a field, if it has one.
 * @param {Fields} fields
 * @param {string} path
 * @returns {any}
 */
export const valueAt = (fields, path) => path.split('.').reduce((within, name) => within?.[name], fields);

/**
 * titlesOf names the groups that these fields are in.
 * @param {string[]} names
 */
export function titlesOf(names) {
  const titleOf = (/** @type {string} */ name) => Object.values({ ...groups, ...alertGroups, ...backupGroups }).find((g) => g.fields.some((f) => covers([name], f.path)))?.title ?? name;
  return [...new Set(names.map(titleOf))];
}
