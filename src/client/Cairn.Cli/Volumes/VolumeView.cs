using Cairn.Admin.Volumes;
using Cairn.Cli.Shell;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>A volume, for display.</summary>
/// <param name="Written">The bytes stored, excluding replication. Null if they were not counted.</param>
/// <param name="Writer">The running processes that own the exclusive lock.</param>
/// <param name="State">"ok", or what is unfinished, damaged or blocked.</param>
/// <param name="Keep">The retention rules of the snapshot schedule.</param>
/// <param name="Open">The number of times that the volume and its snapshots are open.</param>
internal sealed record VolumeView(
    string Pool,
    string Name,
    string Id,
    long Size,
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
    internal string Limits =>
        string.Join(
            ", ",
            new[]
            {
                OpsLimit > 0 ? $"{FormatCount(OpsLimit)} ops/s" : null,
                BytesLimit > 0 ? $"{FormatBytes(BytesLimit)}/s" : null,
            }.OfType<string>()
        );

    public static VolumeView From(VolumeReport report)
    {
        VolumeInfo v = report.Volume;
        return new(
            v.Pool,
            v.Name,
            v.Id,
            v.Size,
            report.AllocatedBytes,
            v.ObjectSize,
            v.Created.ToUnixTimeMilliseconds(),
            v.Limits.OperationsPerSecond,
            v.Limits.BytesPerSecond,
            string.Join(
                ", ",
                v.Users.Where(static u => u.OwnsLock).Select(static u => $"{u.Entity} on {u.Host}").Distinct()
            ),
            report.GetState(TimeProvider.System.GetUtcNow()),
            v.Origin.Length > 0 ? v.Origin : null,
            report.Schedule?.Select(static r => $"{r}").ToArray(),
            report.Snapshots?.Select(static s => SnapshotView.From(s.Snapshot, s.ExclusiveBytes)).ToArray(),
            v.HasStrictLock ? "strict" : "takeover",
            v.Labels,
            v.Users.Count,
            [.. v.Publications.Select(static p => p.Host)]
        );
    }

    public IEnumerable<string> Format() =>
        [
            $"volume   {Pool}/{Name}",
            $"id       {Id}",
            $"size     {FormatBytes(Size)} ({Size} bytes), object size {FormatBytes(ObjectSize)}",
            $"written  {(Written is { } written ? FormatBytes(written) : "-")}",
            $"created  {FormatTimestamp(CreatedUnixMs)}",
            $"limits   {(Limits.Length > 0 ? Limits : "none")}",
            $"writer   {(Writer.Length > 0 ? Writer : "none")}",
            $"lock     {Lock}",
            $"state    {State}",
            .. PublishedTo.Select(static host => $"host     {host}"),
            .. Labels.Select(static label => $"label    {label.Key}={label.Value}"),
            .. Parent is null ? (string[])[] : [$"parent   {Parent}"],
            .. Keep is [_, ..] ? [$"schedule {string.Join(' ', Keep)}"] : (string[])[],
            .. Snapshots is [_, ..] ? SnapshotView.Format(Snapshots).Prepend("") : [],
        ];
}

/// <summary>The use of a volume, for display.</summary>
internal sealed record VolumeStatusView(
    string Volume,
    string State,
    string Lock,
    IReadOnlyList<string> LockOwners,
    IReadOnlyList<VolumeUserView> Users
)
{
    public static VolumeStatusView From(VolumeReport report) =>
        new(
            $"{report.Volume}",
            VolumeView.From(report).State,
            VolumeView.From(report).Lock,
            [
                .. report.LockOwners.Select(static o =>
                    $"{o.Entity} on {o.Host} since {FormatTimestamp(o.Since.ToUnixTimeMilliseconds())}"
                ),
            ],
            [
                .. report
                    .Volume.Users.OrderBy(static u => u.Since)
                    .Select(u => new VolumeUserView(
                        u.Host,
                        u.Entity,
                        u.Process,
                        u.Since.ToUnixTimeMilliseconds(),
                        u.SnapshotId == 0
                            ? null
                            : report.Snapshots!.FirstOrDefault(s => s.Snapshot.Id == u.SnapshotId).Snapshot?.Label
                                ?? "(temporary)",
                        u.RunsOperation ? "operation"
                            : u.OwnsLock ? "writer"
                            : u.IsWritable ? "read-write"
                            : "read-only"
                    )),
            ]
        );

    public IEnumerable<string> Format() =>
        [
            $"volume  {Volume}",
            $"state   {State}",
            $"lock    {Lock}, {(LockOwners.Count == 0 ? "not held" : $"held by {string.Join(", ", LockOwners)}")}",
            .. Users.Count == 0
                ? ["open    no"]
                : TextTable
                    .Format("HOST|CLIENT|PROCESS|SINCE|SNAPSHOT|MODE", Users, static u =>
                        [u.Host, u.Entity, u.Process, FormatTimestamp(u.SinceUnixMs), u.Snapshot, u.Mode]
                    )
                    .Prepend(""),
        ];
}

/// <param name="Snapshot">The snapshot that the process has open, or null for the volume itself.</param>
internal sealed record VolumeUserView(
    string Host,
    string Entity,
    string Process,
    long SinceUnixMs,
    string? Snapshot,
    string Mode
);

/// <param name="Name">The name, or empty if the snapshot is identified only by its number.</param>
/// <param name="Held">The bytes used exclusively by this snapshot, per replica. Null if they were not counted.</param>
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

    public static SnapshotView From(VolumeSnapshot s, long? held = null) =>
        new(
            $"{s.Volume.Pool}/{s.Volume.Name}",
            s.Name,
            s.Id,
            s.Created.ToUnixTimeMilliseconds(),
            s.Volume.Size,
            held,
            s.IsScheduled,
            s.Clones,
            s.IsDiffBase
        );

    /// <summary>Formats a table. The space must have been counted for all of the snapshots or for none.</summary>
    public static IEnumerable<string> Format(IReadOnlyList<SnapshotView> all) =>
        TextTable.Format(
            $"SNAPSHOT|>NUMBER|CREATED|>SIZE|{(all.Any(static s => s.Held is not null) ? ">UNIQUE|" : "")}RETENTION",
            all,
            static s =>
                [
                    s.Label,
                    s.Number,
                    FormatTimestamp(s.CreatedUnixMs),
                    FormatBytes(s.Size),
                    .. s.Held is { } held ? [FormatBytes(held)] : (string[])[],
                    s.Clones > 0 ? $"used by {s.Clones} clone(s)"
                    : s.Name.Split('-') is ["cairn", "backup" or "mirror", _, ..] ? "needed by backups"
                    : !s.Scheduled ? "manual"
                    : s.DiffBase ? "base of the next diff"
                    : "scheduled",
                ]
        );
}
