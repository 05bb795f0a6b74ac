using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>A volume, for display.</summary>
/// <param name="Written">The bytes stored, excluding replication. Null if they were not counted.</param>
/// <param name="Writer">The running processes that own the exclusive lock.</param>
/// <param name="State">"ok", or what is unfinished, damaged or blocked.</param>
internal sealed record VolumeView(
    string Pool, string Name, string Id, long Size, long? Written, int ObjectSize, long CreatedUnixMs,
    long OpsLimit, long BytesLimit, string Writer, string State)
{
    public const string OkState = "ok";

    /// <summary>The snapshot that a clone was created from and still depends on, such as "vms/base@golden".</summary>
    public string? Parent { get; init; }

    /// <summary>The retention rules of the snapshot schedule.</summary>
    public IReadOnlyList<string>? Keep { get; init; }

    public IReadOnlyList<SnapshotView>? Snapshots { get; init; }

    /// <summary>"strict" or "takeover".</summary>
    public required string Lock { get; init; }

    public required IReadOnlyDictionary<string, string> Labels { get; init; }

    /// <summary>The number of times that the volume and its snapshots are open.</summary>
    public int Open { get; init; }

    /// <param name="poolState">See <see cref="GetPoolIoStatus"/>.</param>
    public static VolumeView From(VolumeInfo volume, string poolState, long? written = null) => new(
        volume.Pool, volume.Name, volume.Id, volume.Size, written, volume.ObjectSize, volume.Created.ToUnixTimeMilliseconds(),
        volume.Limits.OperationsPerSecond, volume.Limits.BytesPerSecond,
        string.Join(", ", volume.Users.Where(static u => u.OwnsLock).Select(static u => $"{u.Entity} on {u.Host}").Distinct()),
        GetState(volume, poolState))
    {
        Parent = volume.Origin.Length > 0 ? volume.Origin : null,
        Lock = GetLockMode(volume),
        Labels = volume.Labels,
        Open = volume.Users.Count,
    };

    public static string GetLockMode(VolumeInfo volume) => volume.HasStrictLock ? "strict" : "takeover";

    public static bool IsReadable(VolumeInfo volume) =>
        volume is { Damage.Length: 0, Operation: VolumeOperation.None or VolumeOperation.Shrink or VolumeOperation.Flatten };

    /// <inheritdoc cref="From"/>
    public static string GetState(VolumeInfo volume, string poolState)
    {
        (string? running, string? noun) = volume.Operation switch
        {
            VolumeOperation.None => (null, null),
            VolumeOperation.Import => ("being imported", "import"),
            VolumeOperation.ImportDiff => ("importing a diff", "diff import"),
            VolumeOperation.Restore => ("being restored", "restore"),
            VolumeOperation.Shrink => ("being shrunk", "shrink"),
            _ => ("being flattened", "flatten"),
        };
        string? operation = noun is null || volume.Users.Any(static u => u.RunsOperation) ? running : $"{noun} interrupted";
        string?[] parts =
        [
            volume.Damage.Length > 0 ? $"damaged: {volume.Damage}" : IsReadable(volume) ? operation : $"unavailable: {operation}",
            poolState != OkState ? poolState : volume.WaitReason.Length > 0 ? $"waiting: {volume.WaitReason}" : null,
        ];
        return string.Join("; ", parts.OfType<string>().DefaultIfEmpty(OkState));
    }

    public static void WriteTable(TextWriter output, IReadOnlyList<VolumeView> volumes)
    {
        TextTable table = new TextTable("VOLUME", "SIZE", "LIMITS", "OPEN", "WRITER", "STATE").AlignRight(1, 3);
        foreach (VolumeView volume in volumes)
        {
            table.AddRow(
                $"{volume.Pool}/{volume.Name}", UnitFormatter.FormatBytes(volume.Size), volume.Limits, $"{volume.Open}", volume.Writer,
                volume.State);
        }

        table.Write(output);
    }

    public void Write(TextWriter output)
    {
        output.WriteLine($"volume   {Pool}/{Name}");
        output.WriteLine($"id       {Id}");
        output.WriteLine(
            $"size     {UnitFormatter.FormatBytes(Size)} ({Size} bytes), object size {UnitFormatter.FormatBytes(ObjectSize)}");
        output.WriteLine($"written  {(Written is { } written ? UnitFormatter.FormatBytes(written) : "-")}");
        output.WriteLine($"created  {UnitFormatter.FormatTimestamp(CreatedUnixMs)}");
        output.WriteLine($"limits   {(Limits.Length > 0 ? Limits : "none")}");
        output.WriteLine($"writer   {(Writer.Length > 0 ? Writer : "none")}");
        output.WriteLine($"lock     {Lock}");
        output.WriteLine($"state    {State}");
        foreach ((string key, string value) in Labels)
        {
            output.WriteLine($"label    {key}={value}");
        }

        if (Parent is not null)
        {
            output.WriteLine($"parent   {Parent}");
        }

        if (Keep is { Count: > 0 })
        {
            output.WriteLine($"schedule {string.Join(' ', Keep)}");
        }

        if (Snapshots is { Count: > 0 })
        {
            output.WriteLine();
            SnapshotView.WriteTable(output, Snapshots);
        }
    }

    private string Limits => string.Join(
        ", ",
        new[] { OpsLimit > 0 ? $"{UnitFormatter.FormatCount(OpsLimit)} ops/s" : "",
            BytesLimit > 0 ? $"{UnitFormatter.FormatBytes(BytesLimit)}/s" : "" }
            .Where(static l => l.Length > 0));

    /// <summary>Returns the reason why I/O to a pool's volumes is blocked, or "ok" if it is not.</summary>
    public static string GetPoolIoStatus(OsdMap map, string pool)
    {
        Pool? found = map.FindPool(pool);
        int unavailablePgs = found is null
            ? 0
            : TakeoverProtocol.GetBarrierPgs(map, found.Id).Count(pg => !IsPgAvailable(map.MapPg(pg), found));
        return map.Flags.HasFlag(OsdMapFlags.Pause) ? "I/O blocked: the cluster is paused"
            : unavailablePgs > 0 ? $"I/O blocked: {unavailablePgs} of {found!.PgNum} PGs are below min_size (see 'cairn health detail')"
            : found is not null && found.Flags.HasFlag(PoolFlags.Full) ? "writes blocked: the pool is full"
            : map.Flags.HasFlag(OsdMapFlags.Full) ? "writes blocked: the cluster is full"
            : OkState;
    }

    private static bool IsPgAvailable(PgMapping mapping, Pool pool) =>
        mapping.ActingPrimary.IsValid && mapping.Acting.Count(static o => o.IsValid) >= pool.MinSize;
}
