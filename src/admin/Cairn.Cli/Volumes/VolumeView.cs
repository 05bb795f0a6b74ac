using Cairn.Admin.Volumes;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>A volume, for display.</summary>
/// <param name="Used">The bytes that the volume and its snapshots use, per replica. Null if they are unknown.</param>
/// <param name="Written">The part of those bytes that the current content uses. Null in a listing.</param>
/// <param name="Writer">The running processes that own the exclusive lock.</param>
/// <param name="State">"ok", or what is unfinished, damaged or blocked.</param>
/// <param name="Keep">The retention rules of the snapshot schedule.</param>
/// <param name="Open">The number of times that the volume and its snapshots are open.</param>
internal sealed record VolumeView(
    string Pool,
    string Name,
    string Id,
    string Serial,
    long Size,
    long? Used,
    long? Written,
    int ObjectSize,
    long CreatedUnixMs,
    long OpsLimit,
    long BytesLimit,
    string Writer,
    string State,
    string? Parent,
    IReadOnlyList<string>? Keep,
    IReadOnlyList<SnapshotView>? Snapshots,
    string Lock,
    IReadOnlyDictionary<string, string> Labels,
    int Open,
    IReadOnlyList<string> PublishedTo
)
{
    /// <summary>The I/O limits as text, which is empty if there are none.</summary>
    internal string Limits
    {
        get
        {
            List<string> limits = [];
            if (OpsLimit > 0)
            {
                limits.Add($"{FormatCount(OpsLimit)} ops/s");
            }

            if (BytesLimit > 0)
            {
                limits.Add($"{FormatBytes(BytesLimit)}/s");
            }

            return string.Join(", ", limits);
        }
    }

    public static string FormatUsage(long? bytes) => bytes is null ? "unknown" : FormatBytes(bytes.Value);

    /// <summary>
    /// Creates the view of a report. The schedule and the snapshots are null if the report omits them.
    /// </summary>
    public static VolumeView From(VolumeReport report)
    {
        VolumeInfo volume = report.Volume;
        IEnumerable<VolumeUser> lockOwners = volume.Users.Where(static user => user.OwnsLock);
        IEnumerable<string> writers = lockOwners.Select(static user => $"{user.Entity} on {user.Host}").Distinct();
        string[]? rules = report.Schedule?.Select(static rule => $"{rule}").ToArray();
        SnapshotView[]? snapshots = report
            .Snapshots?.Select(static entry => SnapshotView.From(entry.Snapshot, entry.UsedBytes))
            .ToArray();

        return new VolumeView(
            Pool: volume.Pool,
            Name: volume.Name,
            Id: volume.Id,
            Serial: volume.Serial,
            Size: volume.Size,
            Used: report.UsedBytes,
            Written: report.WrittenBytes,
            ObjectSize: volume.ObjectSize,
            CreatedUnixMs: volume.Created.ToUnixTimeMilliseconds(),
            OpsLimit: volume.Limits.OperationsPerSecond,
            BytesLimit: volume.Limits.BytesPerSecond,
            Writer: string.Join(", ", writers),
            State: report.GetState(TimeProvider.System.GetUtcNow()),
            Parent: volume.Origin.Length > 0 ? volume.Origin : null,
            Keep: rules,
            Snapshots: snapshots,
            Lock: volume.HasStrictLock ? "strict" : "takeover",
            Labels: volume.Labels,
            Open: volume.Users.Count,
            PublishedTo: [.. volume.Publications.Select(static publication => publication.Host)]
        );
    }

    /// <summary>Formats the output of `cairn volume info`: one line per property, and a table of snapshots.</summary>
    public IEnumerable<string> Format()
    {
        string snapshotShare = Used > Written ? $", including {FormatUsage(Used - Written)} in snapshots" : "";
        string limits = Limits.Length > 0 ? Limits : "none";
        string writer = Writer.Length > 0 ? Writer : "none";
        List<string> lines =
        [
            $"volume   {Pool}/{Name}",
            $"id       {Id}",
            $"serial   {Serial}",
            $"size     {FormatBytes(Size)} ({Size} bytes), object size {FormatBytes(ObjectSize)}",
            $"used     {FormatUsage(Used)}{snapshotShare}",
            $"created  {FormatTimestamp(CreatedUnixMs)}",
            $"limits   {limits}",
            $"writer   {writer}",
            $"lock     {Lock}",
            $"state    {State}",
            .. PublishedTo.Select(static host => $"host     {host}"),
            .. Labels.Select(static label => $"label    {label.Key}={label.Value}"),
        ];

        if (Parent is not null)
        {
            lines.Add($"parent   {Parent}");
        }

        if (Keep is { Count: > 0 })
        {
            lines.Add($"schedule {string.Join(' ', Keep)}");
        }

        if (Snapshots is { Count: > 0 })
        {
            lines.Add("");
            lines.AddRange(SnapshotView.Format(Snapshots));
        }

        return lines;
    }
}

/// <summary>The use of a volume, for display.</summary>
internal sealed record VolumeStatusView(
    string Volume,
    string State,
    string Lock,
    IReadOnlyList<string> LockOwners,
    IReadOnlyList<VolumeUserView> Users,
    IReadOnlyList<string> PublishedTo
)
{
    public static VolumeStatusView From(VolumeReport report)
    {
        VolumeView volume = VolumeView.From(report);
        string[] lockOwners = [.. report.LockOwners.Select(FormatLockOwner)];

        IEnumerable<VolumeUser> oldestFirst = report.Volume.Users.OrderBy(static user => user.Since);
        VolumeUserView[] users = [.. oldestFirst.Select(user => ToView(user, report))];

        return new VolumeStatusView(
            $"{report.Volume}",
            volume.State,
            volume.Lock,
            lockOwners,
            users,
            volume.PublishedTo
        );
    }

    public IEnumerable<string> Format()
    {
        string owners = LockOwners.Count == 0 ? "not held" : $"held by {string.Join(", ", LockOwners)}";
        List<string> lines = [$"volume  {Volume}", $"state   {State}", $"lock    {Lock}, {owners}"];
        lines.AddRange(PublishedTo.Select(static host => $"host    published to {host}"));
        if (Users.Count == 0)
        {
            lines.Add("open    no");
        }
        else
        {
            lines.Add("");
            lines.AddRange(TextTable.Format("HOST|CLIENT|PROCESS|GUEST|SINCE|SNAPSHOT|MODE", Users, GetCells));
        }

        return lines;
    }

    private static object?[] GetCells(VolumeUserView user) =>
        [user.Host, user.Entity, user.Process, user.Guest, FormatTimestamp(user.SinceUnixMs), user.Snapshot, user.Mode];

    private static string FormatLockOwner(NamespaceLockOwner owner) =>
        $"{owner.Entity} on {owner.Host} since {FormatTimestamp(owner.Since.ToUnixTimeMilliseconds())}";

    private static VolumeUserView ToView(VolumeUser user, VolumeReport report)
    {
        long sinceUnixMs = user.Since.ToUnixTimeMilliseconds();
        string? snapshot = user.SnapshotId == 0 ? null : GetSnapshotLabel(report, user.SnapshotId);
        string? guest = user.Guest.Length > 0 ? user.Guest : null;
        return new VolumeUserView(user.Host, user.Entity, user.Process, guest, sinceUnixMs, snapshot, GetMode(user));
    }

    private static string GetSnapshotLabel(VolumeReport report, long snapshotId)
    {
        foreach ((VolumeSnapshot snapshot, _) in report.Snapshots!)
        {
            if (snapshot.Id == snapshotId)
            {
                return snapshot.Label;
            }
        }

        return "(temporary)";
    }

    private static string GetMode(VolumeUser user)
    {
        if (user.RunsOperation)
        {
            return "operation";
        }

        if (user.OwnsLock)
        {
            return "writer";
        }

        if (user.IsFenced)
        {
            return "fenced";
        }

        if (user.IsIncoming)
        {
            return "incoming";
        }

        return user.IsWritable ? "read-write" : "read-only";
    }
}

/// <param name="Guest">The NBD client or block device that the process serves, or null.</param>
/// <param name="Snapshot">The snapshot that the process has open, or null for the volume itself.</param>
internal sealed record VolumeUserView(
    string Host,
    string Entity,
    string Process,
    string? Guest,
    long SinceUnixMs,
    string? Snapshot,
    string Mode
);

/// <param name="Name">The name, or empty if the snapshot is identified only by its number.</param>
/// <param name="Held">
/// The bytes that the snapshot has, but neither a newer one nor the volume, per replica. Null if they are unknown.
/// </param>
internal sealed record SnapshotView(
    string Volume,
    string Name,
    long Number,
    long CreatedUnixMs,
    long Size,
    long? Held,
    bool Scheduled,
    int Clones,
    bool DiffBase
)
{
    public string Label => Name.Length > 0 ? Name : $"{Number}";

    public static SnapshotView From(VolumeSnapshot snapshot, long? held = null) =>
        new(
            $"{snapshot.Volume.Pool}/{snapshot.Volume.Name}",
            snapshot.Name,
            snapshot.Id,
            snapshot.Created.ToUnixTimeMilliseconds(),
            snapshot.Volume.Size,
            held,
            snapshot.IsScheduled,
            snapshot.Clones,
            snapshot.IsDiffBase
        );

    public static IEnumerable<string> Format(IReadOnlyList<SnapshotView> all) =>
        TextTable.Format("SNAPSHOT|>NUMBER|CREATED|>SIZE|>USED|RETENTION", all, static s => s.GetCells());

    private object?[] GetCells() =>
        [
            Label,
            Number,
            FormatTimestamp(CreatedUnixMs),
            FormatBytes(Size),
            VolumeView.FormatUsage(Held),
            DescribeRetention(),
        ];

    /// <summary>Returns the main reason why the snapshot is kept.</summary>
    private string DescribeRetention()
    {
        if (Clones > 0)
        {
            return $"used by {Clones} clone(s)";
        }

        if (VolumeReport.IsBackupSnapshot(Name))
        {
            return "needed by backups";
        }

        if (!Scheduled)
        {
            return "manual";
        }

        return DiffBase ? "base of the next diff" : "scheduled";
    }
}
