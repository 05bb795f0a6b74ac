using Cairn.Metrics;

namespace Cairn.S3.Hosting;

/// <summary>The metrics of a gateway, under the names of Ceph's RGW so that its dashboards work.</summary>
internal sealed class S3Metrics
{
    /// <summary>The names that RGW gives to operations.</summary>
    private static readonly Dictionary<string, string> Names = new()
    {
        ["GetObject"] = "get_obj",
        ["PutObject"] = "put_obj",
        ["UploadPart"] = "put_obj",
        ["PostObject"] = "put_obj",
        ["CopyObject"] = "copy_obj",
        ["DeleteObject"] = "del_obj",
        ["ListObjects"] = "list_obj",
        ["ListBuckets"] = "list_buckets",
        ["DeleteBucket"] = "del_bucket",
    };

    private readonly Dictionary<string, (long Count, long Bytes, double Seconds)> _operations = Names
        .Values.Distinct()
        .ToDictionary(static name => name, static _ => (0L, 0L, 0.0));

    private long _started;
    private long _finished;
    private long _failed;
    private long _deferred;

    public void Start() => Interlocked.Increment(ref _started);

    public void CountDeferred() => Interlocked.Increment(ref _deferred);

    public void Finish(string operation, bool hasFailed, long bytes, TimeSpan elapsed)
    {
        lock (_operations)
        {
            (_finished, _failed) = (_finished + 1, _failed + (hasFailed ? 1 : 0));
            if (Names.TryGetValue(operation, out string? name))
            {
                (long count, long total, double seconds) = _operations[name];
                _operations[name] = (count + 1, total + bytes, seconds + elapsed.TotalSeconds);
            }
        }
    }

    public void AddTo(MetricPage page)
    {
        lock (_operations)
        {
            page.AddCounter("ceph_rgw_req", "Requests.").Add(_finished);
            page.AddCounter(
                    "ceph_rgw_failed_req",
                    "Requests that failed in the gateway or the cluster, or were aborted."
                )
                .Add(_failed);
            page.AddGauge("ceph_rgw_qactive", "Requests in progress.").Add(Interlocked.Read(ref _started) - _finished);
            page.AddCounter("cairn_s3_maintenance_errors_total", "Failures of background work.")
                .Add(Interlocked.Read(ref _deferred));
            foreach ((string name, (long count, long bytes, double seconds)) in _operations)
            {
                // Ceph 19 renamed the metrics of reads and writes.
                string old = $"ceph_rgw_{name[..3]}";
                (string Count, string Bytes, string Latency) current = (
                    $"ceph_rgw_op_{name}_ops",
                    $"ceph_rgw_op_{name}_bytes",
                    $"ceph_rgw_op_{name}_lat"
                );
                foreach (
                    var names in name is "get_obj" or "put_obj"
                        ? [current, (old, $"{old}_b", $"{old}_initial_lat")]
                        : new[] { current }
                )
                {
                    page.AddCounter(names.Count, $"Requests of the kind {name}.").Add(count);
                    page.AddCounter(names.Bytes, "Bytes in the bodies of these requests and their responses.")
                        .Add(bytes);
                    page.AddSummary(names.Latency, "Duration of these requests, in seconds.")
                        .AddSummary(seconds, count);
                }
            }
        }
    }
}
