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
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/duet-ft/duet/hvd/backup"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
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
	maxParts       int
	uploading      chan struct{} // one for each part under way
}

func openS3(ctx context.Context, u *url.URL, c Config, limit time.Duration) (backup.Destination, error) {
	d := &s3Dest{
		name: "s3://" + u.Host + strings.TrimSuffix(u.Path, "/"), limit: limit,
		maxParts: 10000, uploading: make(chan struct{}, partsInFlight),
		transport: &http.Transport{
			DialContext: (&net.Dialer{Timeout: dialLimit}).DialContext, TLSHandshakeTimeout: dialLimit,
			TLSClientConfig: &tls.Config{}, DisableCompression: true,
			MaxIdleConnsPerHost: 16, IdleConnTimeout: time.Minute,
		},
	}
	if d.bucket, d.prefix, _ = strings.Cut(strings.Trim(u.Path, "/"), "/"); d.bucket == "" {
		return nil, errors.New("backup.url names no bucket: write s3://host/bucket/prefix")
	}
	if c.AccessKey == "" || c.SecretKey == "" {
		return nil, errors.New("S3 needs backup.access_key and backup.secret_key")
	}
	if c.CA != "" {
		d.transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !d.transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(c.CA)) {
			return nil, errors.New("backup.ca has no certificate in PEM format")
		}
	}
	var err error
	d.core, err = minio.NewCore(u.Host, &minio.Options{
		Creds: credentials.NewStaticV4(c.AccessKey, c.SecretKey, ""), Region: c.Region,
		Secure: !c.PlainHTTP, Transport: d.transport, MaxRetries: attempts,
	})
	if err != nil {
		return nil, &failure{d.name, err}
	}
	if _, err := d.List(ctx, ""); err != nil {
		d.Close()
		return nil, err
	}
	return d, nil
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

// call runs f within the limits, and explains its error.
func (d *s3Dest) call(ctx context.Context, limit time.Duration, name string, f func(context.Context, string) error) error {
	ctx, cancel := limited(ctx, limit)
	defer cancel()
	err := f(ctx, d.key(name))
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err // without the URL once more
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch r := minio.ToErrorResponse(err); {
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case untrusted:
		err = fmt.Errorf("the server's certificate isn't trusted: set backup.ca to its authority's (%w)", err)
	case r.StatusCode == http.StatusInsufficientStorage || slices.Contains(fullCodes, r.Code):
		err = fmt.Errorf("%w: %w", backup.ErrFull, err)
	case r.Code == minio.InvalidAccessKeyID || r.Code == minio.SignatureDoesNotMatch:
		err = fmt.Errorf("the login failed: check backup.access_key and backup.secret_key (%s)", r.Code)
	}
	return &failure{d.name + "/" + name, err}
}

// fullCodes are what servers answer when a quota is reached.
var fullCodes = []string{"QuotaExceeded", "XMinioAdminBucketQuotaExceeded", "XMinioStorageFull"}

func (d *s3Dest) List(ctx context.Context, dir string) (list []backup.Entry, err error) {
	err = d.call(ctx, d.limit, dir, func(ctx context.Context, key string) error {
		folders, prefix := map[string]bool{}, below(key)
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
	return d.call(ctx, d.limit, name, func(ctx context.Context, key string) (err error) {
		var o minio.GetObjectOptions
		if err := o.SetRange(offset, offset+int64(len(p))-1); err != nil {
			return err
		}
		for range attempts { // the library repeats requests, but not a body that breaks off
			body, _, header, failed := d.core.GetObject(ctx, d.bucket, key, o)
			if failed != nil {
				return failed
			}
			if offset > 0 && header.Get("Content-Range") == "" {
				body.Close()
				return errors.New("the server ignores ranges")
			}
			_, err = io.ReadFull(body, p)
			if body.Close(); err == nil {
				break
			}
		}
		return err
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
		_, err := d.core.PutObject(ctx, d.bucket, key, body, int64(n), sum, "", o)
		return err
	})
}

func (d *s3Dest) Remove(ctx context.Context, name string) error {
	return d.call(ctx, d.limit, name, func(ctx context.Context, key string) error {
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
		uploads, err := d.uploads(ctx, below(key))
		for _, u := range uploads {
			failed := d.core.AbortMultipartUpload(ctx, d.bucket, u.Key, u.UploadID)
			if minio.ToErrorResponse(failed).Code != minio.NoSuchUpload {
				err = cmp.Or(err, failed)
			}
		}
		if len(left) == 0 { // some servers, such as SeaweedFS, have real folders
			_ = d.core.RemoveObject(ctx, d.bucket, below(key), minio.RemoveObjectOptions{})
		}
		return err
	})
}
