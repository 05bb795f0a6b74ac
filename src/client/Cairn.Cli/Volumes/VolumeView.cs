using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>A volume, for display.</summary>
/// <param name="Written">The bytes stored, excluding replication. Null if they were not counted.</param>
/// <param name="Writer">The client that has the volume open for writing.</param>
/// <param name="State">"ok", or the reason why I/O is blocked.</param>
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

    /// <param name="state">See <see cref="GetPoolIoStatus"/>.</param>
    public static VolumeView From(VolumeInfo volume, string state, string writer, long? written = null) => new(
        volume.Pool, volume.Name, volume.Id, volume.Size, written, volume.ObjectSize, volume.Created.ToUnixTimeMilliseconds(),
        volume.Limits.OperationsPerSecond, volume.Limits.BytesPerSecond, writer,
        volume.IsBeingRestored ? "unavailable: being restored" : state);

    public static void WriteTable(TextWriter output, IReadOnlyList<VolumeView> volumes)
    {
        TextTable table = new TextTable("VOLUME", "SIZE", "LIMITS", "WRITER", "STATE").AlignRight(1);
        foreach (VolumeView volume in volumes)
        {
            table.AddRow(
                $"{volume.Pool}/{volume.Name}", UnitFormatter.FormatBytes(volume.Size), volume.Limits, volume.Writer, volume.State);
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
        output.WriteLine($"state    {State}");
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
