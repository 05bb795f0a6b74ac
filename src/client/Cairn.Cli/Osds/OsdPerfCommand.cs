using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Osds;

/// <summary>`cairn osd perf`: helps find a slow disk or network link.</summary>
internal static class OsdPerfCommand
{
    public static Command Create() =>
        new Command("perf", "Show the disk and heartbeat latencies of each OSD.").WithAction(async (cli, cancellationToken) =>
        {
            OsdPerfView view = OsdPerfView.From(await cli.Monitors.GetDfAsync(cancellationToken));
            cli.Show(view, view.Write);
        });
}

internal sealed record OsdPerfView(IReadOnlyList<OsdPerfView.OsdLatency> Osds)
{
    /// <param name="CommitLatencyMs">
    /// The median over the last few seconds, or 0 if the disk was idle. The read latency is measured the same way.
    /// </param>
    /// <param name="SustainedCommitLatencyMs">The 25th percentile over the last few minutes, or 0 if it is not known yet.</param>
    internal sealed record OsdLatency(
        int Id,
        string DeviceClass,
        double CommitLatencyMs,
        double ReadLatencyMs,
        double SustainedCommitLatencyMs,
        double SustainedReadLatencyMs,
        ulong SlowestHeartbeatMs,
        ulong ReadErrors,
        string Version,
        string Status,
        string DiskIo);

    public static OsdPerfView From(DfReply reply) => new(
        [.. reply.Osds.Select(o => new OsdLatency(
            o.Osd_,
            o.DeviceClass,
            ToMilliseconds(o.Stat?.CommitLatencyUs),
            ToMilliseconds(o.Stat?.ReadLatencyUs),
            ToMilliseconds(o.Stat?.SustainedCommitLatencyUs),
            ToMilliseconds(o.Stat?.SustainedReadLatencyUs),
            o.Stat?.SlowestHeartbeatMs ?? 0,
            o.Stat?.ReadErrors ?? 0,
            o.Stat?.Version ?? "",
            o.Up ? "up" : "down",
            o.Stat?.DiskIo ?? ""))]);

    public void Write(TextWriter output)
    {
        TextTable table = new TextTable(
            "ID", "CLASS", "COMMIT", "READ", "COMMIT/2MIN", "READ/2MIN", "HEARTBEAT", "READ ERRORS", "VERSION", "STATUS", "DISK I/O")
            .AlignRight(0, 2, 3, 4, 5, 6, 7);
        foreach (OsdLatency row in Osds)
        {
            table.AddRow(
                row.Id.ToString(CultureInfo.InvariantCulture),
                row.DeviceClass,
                FormatLatency(row.CommitLatencyMs),
                FormatLatency(row.ReadLatencyMs),
                FormatLatency(row.SustainedCommitLatencyMs),
                FormatLatency(row.SustainedReadLatencyMs),
                FormatLatency(row.SlowestHeartbeatMs),
                row.ReadErrors.ToString(CultureInfo.InvariantCulture),
                row.Version,
                row.Status,
                row.DiskIo);
        }

        table.Write(output);
    }

    private static double ToMilliseconds(ulong? us) => (us ?? 0) / 1000.0;

    private static string FormatLatency(double ms) => ms > 0 ? $"{UnitFormatter.FormatNumber(ms, "0.0")}ms" : "";
}
