using Cairn.Cli.Shell;
using Cairn.Cli.Volumes.Snapshots;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes;

/// <summary>A volume as commands show it.</summary>
/// <param name="Written">The bytes stored, not counting extra copies. Null if they were not counted.</param>
/// <param name="Writer">Who writes it.</param>
/// <param name="State">"ok", or what its users wait for.</param>
internal sealed record VolumeView(
    string Pool, string Name, string Id, long Size, long? Written, int ObjectSize, long CreatedUnixMs,
    long OpsLimit, long BytesLimit, string Writer, string State)
{
    public const string Fine = "ok";

    /// <summary>The snapshot that a clone was made from and still needs, such as "vms/base@golden".</summary>
    public string? Parent { get; init; }

    /// <summary>The rules by which snapshots are taken and kept.</summary>
    public IReadOnlyList<string>? Keep { get; init; }

    public IReadOnlyList<SnapshotView>? Snapshots { get; init; }

    /// <param name="state">See <see cref="StateOf"/>.</param>
    public static VolumeView Of(VolumeInfo volume, string state, string writer, long? written = null) => new(
        volume.Pool, volume.Name, volume.Id, volume.Size, written, volume.ObjectSize, volume.Created.ToUnixTimeMilliseconds(),
        volume.Limits.OperationsPerSecond, volume.Limits.BytesPerSecond, writer,
        volume.IsBeingRestored ? "being restored: nobody can use it" : state);

    public static void WriteTable(TextWriter output, IReadOnlyList<VolumeView> volumes)
    {
        TextTable table = new TextTable("VOLUME", "SIZE", "LIMITS", "WRITER", "STATE").Right(1);
        foreach (VolumeView volume in volumes)
        {
            table.Add($"{volume.Pool}/{volume.Name}", Units.Bytes(volume.Size), volume.Limits, volume.Writer, volume.State);
        }

        table.Write(output);
    }

    public void Write(TextWriter output)
    {
        output.WriteLine($"volume   {Pool}/{Name}");
        output.WriteLine($"id       {Id}");
        output.WriteLine($"size     {Units.Bytes(Size)} ({Size} bytes), in objects of {Units.Bytes(ObjectSize)}");
        output.WriteLine($"written  {(Written is { } written ? Units.Bytes(written) : "-")}");
        output.WriteLine($"created  {Units.Timestamp(CreatedUnixMs)}");
        output.WriteLine($"limits   {(Limits.Length > 0 ? Limits : "none")}");
        output.WriteLine($"writer   {(Writer.Length > 0 ? Writer : "nobody")}");
        output.WriteLine($"state    {State}");
        if (Parent is not null)
        {
            output.WriteLine($"parent   {Parent}");
        }

        if (Keep is { Count: > 0 })
        {
            output.WriteLine($"keeps    {string.Join(' ', Keep)}");
        }

        if (Snapshots is { Count: > 0 })
        {
            output.WriteLine();
            SnapshotView.WriteTable(output, Snapshots);
        }
    }

    private string Limits => string.Join(
        ", ",
        new[] { OpsLimit > 0 ? $"{Units.Count(OpsLimit)} ops/s" : "", BytesLimit > 0 ? $"{Units.Bytes(BytesLimit)}/s" : "" }
            .Where(static l => l.Length > 0));

    /// <summary>What the users of a pool's volumes wait for; "ok": nothing.</summary>
    public static string StateOf(OsdMap map, string pool)
    {
        Pool? of = map.FindPool(pool);
        int unserved = of is null ? 0 : TakeOver.PgsToAnswer(map, of.Id).Count(pg => !IsServed(map.MapPg(pg), of));
        return map.Flags.HasFlag(OsdMapFlags.Pause) ? "waits: the cluster is paused"
            : unserved > 0 ? $"waits: {unserved} of {of!.PgNum} placement groups have too few OSDs ('cairn health detail')"
            : of is not null && of.Flags.HasFlag(PoolFlags.Full) ? "writes wait: the pool is full"
            : map.Flags.HasFlag(OsdMapFlags.Full) ? "writes wait: the cluster is full"
            : Fine;
    }

    private static bool IsServed(PgMapping mapping, Pool pool) =>
        mapping.ActingPrimary.IsReal && mapping.Acting.Count(static o => o.IsReal) >= pool.MinSize;
}
