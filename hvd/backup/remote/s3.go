package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/duet-ft/duet/hvd/proxy"
)

// attempts is how often a request is made before its error counts.
const attempts = 5

// s3Dest is a prefix in a bucket.
type s3Dest struct {
	name           string
	bucket, prefix string
	core           *minio.Core
	transport      *http.Transport
	limit          time.Duration
	patience       patience
	maxParts       int
	uploading      chan struct{} // one for each part under way
}

func openS3(ctx context.Context, u *url.URL, c Config, limit, patience time.Duration) (backup.Destination, error) {
	d := &s3Dest{
		name: "s3://" + u.Host + strings.TrimSuffix(u.Path, "/"), limit: limit,
		maxParts: 10000, uploading: make(chan struct{}, partsInFlight),
		transport: &http.Transport{
			DialContext: (&net.Dialer{Timeout: dialLimit}).DialContext, TLSHandshakeTimeout: dialLimit,
			TLSClientConfig: &tls.Config{}, DisableCompression: true, Proxy: proxy.For,
			MaxIdleConnsPerHost: 128, IdleConnTimeout: time.Minute,
		},
	}
	if d.bucket, d.prefix, _ = strings.Cut(strings.Trim(u.Path, "/"), "/"); d.bucket == "" {
		return nil, errors.New("backup.url names no bucket: write s3://host/bucket/prefix")
	}
	if c.AccessKey == "" || c.SecretKey == "" {
		return nil, errors.New("S3 needs backup.access_key and backup.secret_key")
	}
	if c.CA != "" {
		system, _ := x509.SystemCertPool() // a computer may have none
		d.transport.TLSClientConfig.RootCAs = cmp.Or(system, x509.NewCertPool())
		if !d.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(c.CA)) {
			return nil, errors.New("backup.ca has no certificate in PEM format")
		}
	}
	var err error
	d.core, err = minio.NewCore(u.Host, &minio.Options{
		Creds: staticLogin(c), Region: c.Region,
		Secure: !c.PlainHTTP, Transport: d.transport, MaxRetries: attempts,
	})
	if err != nil {
		return nil, &failure{d.name, err}
	}
	if _, err := d.List(ctx, ""); err != nil {
		d.Close()
		return nil, err
	}
	d.patience.limit = patience
	return d, nil
}

func staticLogin(c Config) *credentials.Credentials {
	return credentials.NewStaticV4(c.AccessKey, c.SecretKey, "")
}

func (d *s3Dest) String() string { return d.name }
func (d *s3Dest) MaxFile() int64 { return int64(d.maxParts) * partSize }

func (d *s3Dest) Close() error {
	d.transport.CloseIdleConnections()
	return nil
}

func (d *s3Dest) key(name string) string { return path.Join(d.prefix, name) }

// below is the prefix of the keys in a folder.
func below(key string) string { return strings.TrimPrefix(key+"/", "/") }

// call runs f within the limits, again and again during an outage.
func (d *s3Dest) call(ctx context.Context, limit time.Duration, name string, f func(context.Context, string) error) error {
	return d.patience.repeat(ctx, func() error { return d.try(ctx, limit, name, f) })
}

// try runs f once, and explains its error.
func (d *s3Dest) try(ctx context.Context, limit time.Duration, name string, f func(context.Context, string) error) error {
	caller := ctx
	ctx, cancel := limited(ctx, limit)
	defer cancel()
	err := f(ctx, d.key(name))
	if err == nil {
		return nil
	}
	_, broken := errors.AsType[net.Error](err)
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // without the URL once more
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch r := minio.ToErrorResponse(err); {
	case caller.Err() != nil:
		err = context.Cause(caller)
	case ctx.Err() != nil:
		err = outage(context.Cause(ctx))
	case errors.Is(err, backup.ErrUnreadable):
	case errors.Is(err, http.ErrSchemeMismatch):
		err = errors.New("the server has no TLS: set backup.plain_http=true if that is intended")
	case untrusted:
		err = fmt.Errorf("the server's certificate isn't trusted: set backup.ca to its authority's (%w)", err)
	case r.StatusCode == http.StatusInsufficientStorage || slices.Contains(fullCodes, r.Code) || isStorageCap(r):
		err = fmt.Errorf("%w: %w", backup.ErrFull, err)
	case r.Code == minio.InvalidAccessKeyID || r.Code == minio.SignatureDoesNotMatch:
		err = fmt.Errorf("the login failed: check backup.access_key and backup.secret_key (%s)", r.Code)
	case r.Code == minio.AccessDenied:
		err = marked{err, fs.ErrPermission}
	case r.Code == "InvalidObjectState":
		err = marked{backup.ErrArchived, backup.ErrUnreadable}
	case broken, errors.Is(err, io.ErrUnexpectedEOF), r.StatusCode == http.StatusTooManyRequests, r.Code == "RequestTimeout",
		r.StatusCode >= http.StatusInternalServerError && r.StatusCode != http.StatusNotImplemented:
		err = outage(err)
	}
	return &failure{d.name + "/" + name, err}
}

// fullCodes are what servers answer when a quota is reached.
var fullCodes = []string{"QuotaExceeded", "XMinioAdminBucketQuotaExceeded", "XMinioStorageFull"}

// isStorageCap recognizes Backblaze B2's answer at that cap, whose code is that of any refusal.
func isStorageCap(r minio.ErrorResponse) bool {
	return r.Code == minio.AccessDenied && strings.Contains(strings.ToLower(r.Message), "storage cap exceeded")
}

func (d *s3Dest) List(ctx context.Context, dir string) (list []backup.Entry, err error) {
	err = d.call(ctx, d.limit, dir, func(ctx context.Context, key string) error {
		folders, prefix := map[string]bool{}, below(key)
		list = nil
		add := func(key string, size int64) {
			name, _, isDir := strings.Cut(strings.TrimPrefix(key, prefix), "/")
			if name != "" && !(isDir && folders[name]) {
				folders[name] = isDir
				list = append(list, backup.Entry{Name: name, Size: size, Dir: isDir})
			}
		}
		for o := range d.core.ListObjectsIter(ctx, d.bucket, minio.ListObjectsOptions{Prefix: prefix}) {
			if o.Err != nil {
				return o.Err
			}
			if add(o.Key, o.Size); len(list) > maxEntries {
				return errTooMany
			}
		}
		if dir == "" || strings.Contains(dir, "/") {
			return ctx.Err() // the iterator ends silently with its context
		}
		// In a VM's folder, a backup may have left nothing but unfinished uploads.
		uploads, err := d.uploads(ctx, prefix)
		for _, u := range uploads {
			if strings.Contains(strings.TrimPrefix(u.Key, prefix), "/") {
				add(u.Key, 0)
			}
		}
		return cmp.Or(err, ctx.Err())
	})
	return list, err
}

// uploads returns the first 1000 unfinished uploads below a prefix, if the server tells them.
func (d *s3Dest) uploads(ctx context.Context, prefix string) ([]minio.ObjectMultipartInfo, error) {
	r, err := d.core.ListMultipartUploads(ctx, d.bucket, prefix, "", "", "", 1000)
	if code := minio.ToErrorResponse(err).Code; code == minio.NoSuchUpload || code == minio.NotImplemented ||
		code == minio.AccessDenied {
		return nil, nil
	}
	return slices.DeleteFunc(r.Uploads, func(u minio.ObjectMultipartInfo) bool {
		return !strings.HasPrefix(u.Key, prefix)
	}), err
}

func (d *s3Dest) Read(ctx context.Context, name string, offset int64, p []byte) error {
	var breaks []int // where the body has broken off
	return d.call(ctx, d.limit, name, func(ctx context.Context, key string) (err error) {
		var o minio.GetObjectOptions
		if err := o.SetRange(offset, offset+int64(len(p))-1); err != nil {
			return err
		}
		body, _, header, err := d.core.GetObject(ctx, d.bucket, key, o)
		if r := minio.ToErrorResponse(err); r.StatusCode == http.StatusInternalServerError || r.Code == "SlowDownRead" {
			// So a server answers that has lost an object. If it answers the rest, it isn't down.
			if d.has(ctx, key, -1) {
				return marked{err, backup.ErrUnreadable}
			}
		}
		if err != nil {
			return err
		}
		defer body.Close()
		if offset > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)) {
			return errors.New("the server ignores ranges")
		}
		if n, err := strconv.Atoi(header.Get("Content-Length")); err == nil && n < len(p) {
			return errors.New("the file ends too early")
		}
		n, err := io.ReadFull(body, p)
		if err == nil {
			return nil
		}
		// A server that meets damage within an object has sent its status already.
		if breaks = append(breaks, n); len(breaks) >= attempts && slices.Min(breaks[len(breaks)-attempts:]) == n &&
			slices.Max(breaks[len(breaks)-attempts:]) == n && d.has(ctx, key, -1) {
			return marked{fmt.Errorf("the server always breaks off at byte %d", offset+int64(n)), backup.ErrUnreadable}
		}
		return outage(err)
	})
}

// contentMD5 lets the server check a body. Buckets with object lock demand it.
func contentMD5(b []byte) string {
	sum := md5.Sum(b)
	return base64.StdEncoding.EncodeToString(sum[:])
}

func (d *s3Dest) Put(ctx context.Context, name string, content []byte) error {
	return d.put(ctx, d.limit, name, bytes.NewReader(content), len(content), contentMD5(content))
}

func (d *s3Dest) put(ctx context.Context, limit time.Duration, name string, body io.ReadSeeker, n int, sum string) error {
	return d.call(ctx, limit, name, func(ctx context.Context, key string) error {
		o := minio.PutObjectOptions{DisableContentSha256: true}
		_, _ = body.Seek(0, io.SeekStart) // it is in memory
		_, err := d.core.PutObject(ctx, d.bucket, key, body, int64(n), sum, "", o)
		if minio.ToErrorResponse(err).Code == minio.AccessDenied && d.has(ctx, key, int64(n)) {
			return nil // an earlier try's answer was lost, and nothing can be overwritten
		}
		return err
	})
}

// has reports whether an object is listed, with that size unless it is negative.
func (d *s3Dest) has(ctx context.Context, key string, size int64) bool {
	for o := range d.core.ListObjectsIter(ctx, d.bucket, minio.ListObjectsOptions{Prefix: key, MaxKeys: 1}) {
		return o.Err == nil && o.Key == key && (size < 0 || o.Size == size)
	}
	return false
}

// abort ends the unfinished uploads whose keys begin with a prefix.
func (d *s3Dest) abort(ctx context.Context, prefix string) error {
	uploads, err := d.uploads(ctx, prefix)
	for _, u := range uploads {
		failed := d.core.AbortMultipartUpload(ctx, d.bucket, u.Key, u.UploadID)
		if minio.ToErrorResponse(failed).Code != minio.NoSuchUpload {
			err = cmp.Or(err, failed)
		}
	}
	return err
}

func (d *s3Dest) Remove(ctx context.Context, name string) error {
	return d.call(ctx, d.limit, name, func(ctx context.Context, key string) error {
		if upload, ok := strings.CutSuffix(key, backup.TempSuffix); ok { // see upload.beginPart
			if err := d.abort(ctx, upload); err != nil {
				return err
			}
		}
		err := d.core.RemoveObject(ctx, d.bucket, key, minio.RemoveObjectOptions{})
		if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
			return nil
		}
		return err
	})
}

func (d *s3Dest) RemoveDir(ctx context.Context, dir string) error {
	left, err := d.List(ctx, dir)
	if err != nil {
		return err
	}
	return d.call(ctx, d.limit, dir, func(ctx context.Context, key string) error {
		err := d.abort(ctx, below(key))
		if len(left) == 0 { // some servers, such as SeaweedFS, have real folders
			_ = d.core.RemoveObject(ctx, d.bucket, below(key), minio.RemoveObjectOptions{})
		}
		return err
	})
}
