using Cairn.Metrics;
using Cairn.S3.Maintenance;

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

    /// <summary>
    /// The totals by RGW's name of the operation. Its lock also guards the finished and failed counts.
    /// </summary>
    private readonly Dictionary<string, Totals> _operations = Names
        .Values.Distinct()
        .ToDictionary(static name => name, static _ => new Totals());

    private long _started;
    private long _finished;
    private long _failed;
    private long _maintenanceErrors;

    /// <summary>Supplies the backlog of maintenance, once the gateway has connected to the cluster.</summary>
    public BacklogReporter? Backlog { get; set; }

    public void Start() => Interlocked.Increment(ref _started);

    public void CountDeferred() => Interlocked.Increment(ref _maintenanceErrors);

    public void Finish(string operation, bool hasFailed, long bytes, TimeSpan elapsed)
    {
        lock (_operations)
        {
            _finished++;
            if (hasFailed)
            {
                _failed++;
            }

            if (Names.TryGetValue(operation, out string? name))
            {
                Totals totals = _operations[name];
                totals.Count++;
                totals.Bytes += bytes;
                totals.Seconds += elapsed.TotalSeconds;
            }
        }
    }

    /// <summary>Adds the totals of all requests, and those of each kind of operation, to a page of metrics.</summary>
    public void AddTo(MetricPage page)
    {
        Backlog?.AddTo(page);
        lock (_operations)
        {
            const string FailedHelp = "Requests that failed in the gateway or the cluster, or were aborted.";
            long active = Interlocked.Read(ref _started) - _finished;
            long maintenanceErrors = Interlocked.Read(ref _maintenanceErrors);
            page.AddCounter("ceph_rgw_req", "Requests.").Add(_finished);
            page.AddCounter("ceph_rgw_failed_req", FailedHelp).Add(_failed);
            page.AddGauge("ceph_rgw_qactive", "Requests in progress.").Add(active);
            page.AddCounter("cairn_s3_maintenance_errors_total", "Failures of background work.").Add(maintenanceErrors);

            foreach ((string name, Totals totals) in _operations)
            {
                AddUnderRgwNames(page, name, totals);
            }
        }
    }

    /// <summary>Adds the totals of one kind of operation under the names that Ceph's S3 gateway, RGW, uses.</summary>
    private static void AddUnderRgwNames(MetricPage page, string name, Totals totals)
    {
        string prefix = $"ceph_rgw_op_{name}";
        AddOperation(page, name, totals, new MetricNames($"{prefix}_ops", $"{prefix}_bytes", $"{prefix}_lat"));

        // Ceph 19 renamed the metrics of reads and writes, so those are also exported under their old names.
        if (name is "get_obj" or "put_obj")
        {
            string old = name == "get_obj" ? "ceph_rgw_get" : "ceph_rgw_put";
            AddOperation(page, name, totals, new MetricNames(old, $"{old}_b", $"{old}_initial_lat"));
        }
    }

    private static void AddOperation(MetricPage page, string operation, Totals totals, MetricNames names)
    {
        page.AddCounter(names.Count, $"Requests of the kind {operation}.").Add(totals.Count);
        page.AddCounter(names.Bytes, "Bytes in the bodies of these requests and their responses.").Add(totals.Bytes);
        page.AddSummary(names.Latency, "Duration of these requests, in seconds.")
            .AddSummary(totals.Seconds, totals.Count);
    }

    private readonly record struct MetricNames(string Count, string Bytes, string Latency);

    private sealed class Totals
    {
        public long Count { get; set; }

        public long Bytes { get; set; }

        public double Seconds { get; set; }
    }
}
