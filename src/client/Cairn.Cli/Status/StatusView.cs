using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Status;

/// <summary>The output of `cairn status`.</summary>
internal sealed record StatusView(
    Guid Fsid,
    HealthView Health,
    MonStatView Monitors,
    StatusView.OsdSection Osds,
    StatusView.DataSection Data,
    StatusView.IoSection Io,
    StatusView.RecoverySection? Recovery)
{
    /// <param name="SecondsLeft">The estimated time remaining, or null if recovery has only just started or is stalled.</param>
    internal sealed record RecoverySection(ulong BytesLeft, double? SecondsLeft);

    internal sealed record OsdSection(uint Epoch, uint Total, uint Up, uint In, IReadOnlyList<string> Flags);

    internal sealed record DataSection(
        uint Pools,
        uint Pgs,
        IReadOnlyDictionary<string, uint> PgStates,
        ulong Objects,
        ulong Bytes,
        ulong ObjectCopies,
        ulong ObjectsDegraded,
        ulong ObjectsMisplaced,
        ulong ObjectsUnfound,
        ulong CapacityBytes,
        ulong UsedBytes,
        ulong AvailableBytes);

    internal sealed record IoSection(
        double ReadBytesPerSecond,
        double WriteBytesPerSecond,
        double ReadOpsPerSecond,
        double WriteOpsPerSecond,
        double RecoveredBytesPerSecond,
        double RecoveredObjectsPerSecond);

    public static StatusView From(StatusReply reply) => new(
        new Guid(reply.Fsid.Span, bigEndian: true),
        HealthView.From(reply.Health),
        MonStatView.From(reply.Monitors),
        new OsdSection(reply.Epoch, reply.Osds, reply.OsdsUp, reply.OsdsIn, [.. reply.Flags]),
        new DataSection(
            reply.Pools,
            reply.Pgs,
            reply.PgStates.ToDictionary(s => s.State, s => s.Pgs),
            reply.Objects,
            reply.Bytes,
            reply.ObjectCopies,
            reply.ObjectsDegraded,
            reply.ObjectsMisplaced,
            reply.ObjectsUnfound,
            reply.CapacityBytes,
            reply.UsedBytes,
            reply.AvailableBytes),
        new IoSection(
            reply.ReadBytesPerSecond,
            reply.WriteBytesPerSecond,
            reply.ReadOpsPerSecond,
            reply.WriteOpsPerSecond,
            reply.RecoveredBytesPerSecond,
            reply.RecoveredObjectsPerSecond),
        reply.Recovery is { } left ? new RecoverySection(left.BytesLeft, left.MsLeft > 0 ? left.MsLeft / 1000.0 : null) : null);

    public void Write(TextWriter output)
    {
        output.WriteLine("  cluster:");
        output.WriteLine($"    id:     {Fsid}");
        output.WriteLine($"    health: {Health.Status}");
        foreach (HealthView.Check check in Health.Checks.Where(c => !c.Muted))
        {
            output.WriteLine($"            {check.Summary}");
        }

        output.WriteLine();
        output.WriteLine("  services:");
        output.WriteLine($"    mon: {Monitors.Summary}");
        output.WriteLine($"    osd: {Osds.Total} osds: {Osds.Up} up, {Osds.In} in; epoch e{Osds.Epoch}");
        if (Osds.Flags.Count > 0)
        {
            output.WriteLine($"         flags {string.Join(',', Osds.Flags)}");
        }

        output.WriteLine();
        output.WriteLine("  data:");
        output.WriteLine($"    pools:   {Data.Pools} pools, {Data.Pgs} pgs");
        output.WriteLine($"    objects: {UnitFormatter.FormatCount(Data.Objects)} objects, {UnitFormatter.FormatBytes(Data.Bytes)}");
        output.WriteLine(
            $"    usage:   {UnitFormatter.FormatBytes(Data.UsedBytes)} used, {UnitFormatter.FormatBytes(Data.AvailableBytes)} / "
            + $"{UnitFormatter.FormatBytes(Data.CapacityBytes)} "
            + "avail");
        WritePgs(output);
        WriteIo(output);
    }

    private void WritePgs(TextWriter output)
    {
        List<string> lines = [];
        void AddRatio(ulong copies, string what)
        {
            if (copies > 0)
            {
                lines.Add(
                    string.Create(
                        CultureInfo.InvariantCulture,
                        $"{copies}/{Data.ObjectCopies} objects {what} ({UnitFormatter.FormatPercent(copies, Data.ObjectCopies)}%)"));
            }
        }

        AddRatio(Data.ObjectsDegraded, "degraded");
        AddRatio(Data.ObjectsMisplaced, "misplaced");
        if (Data.ObjectsUnfound > 0)
        {
            lines.Add($"{Data.ObjectsUnfound}/{Data.Objects} objects unfound");
        }

        int width = Data.PgStates.Values.Select(n => n.ToString(CultureInfo.InvariantCulture).Length).DefaultIfEmpty().Max();
        lines.AddRange(Data.PgStates.Select(s => s.Value.ToString(CultureInfo.InvariantCulture).PadRight(width) + " " + s.Key));
        for (int i = 0; i < lines.Count; i++)
        {
            output.WriteLine((i == 0 ? "    pgs:     " : "             ") + lines[i]);
        }
    }

    private void WriteIo(TextWriter output)
    {
        bool isClient = Io.ReadOpsPerSecond + Io.WriteOpsPerSecond >= 0.5;
        bool isRecovery = Io.RecoveredBytesPerSecond + Io.RecoveredObjectsPerSecond > 0;
        if (!isClient && !isRecovery && Recovery is null)
        {
            return;
        }

        output.WriteLine();
        output.WriteLine("  io:");
        if (isClient)
        {
            output.WriteLine(
                $"    client:   {UnitFormatter.FormatBytes(Io.ReadBytesPerSecond)}/s rd, "
                + $"{UnitFormatter.FormatBytes(Io.WriteBytesPerSecond)}/s wr, "
                + $"{UnitFormatter.FormatCount(Io.ReadOpsPerSecond)} op/s rd, {UnitFormatter.FormatCount(Io.WriteOpsPerSecond)} op/s wr");
        }

        if (isRecovery)
        {
            output.WriteLine(
                $"    recovery: {UnitFormatter.FormatBytes(Io.RecoveredBytesPerSecond)}/s, "
                + $"{UnitFormatter.FormatCount(Io.RecoveredObjectsPerSecond)} objects/s");
        }

        if (Recovery is { } left)
        {
            string time = left.SecondsLeft is { } seconds
                ? $"about {UnitFormatter.FormatDuration(TimeSpan.FromSeconds(Math.Ceiling(seconds)))}"
                : "time remaining unknown";
            output.WriteLine($"    to copy:  {UnitFormatter.FormatBytes(left.BytesLeft)}, {time}");
        }
    }
}
