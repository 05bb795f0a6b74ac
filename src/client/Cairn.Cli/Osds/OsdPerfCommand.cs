using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Osds;

/// <summary>`cairn osd perf`: which disk, or which network, is slow.</summary>
internal static class OsdPerfCommand
{
    public static Command Create() =>
        new Command("perf", "Shows how long each OSD's disk takes, and its peers to answer it.").Runs(async (cli, cancellationToken) =>
        {
            OsdPerfView view = OsdPerfView.Of(await cli.Monitors.DfAsync(cancellationToken));
            cli.Show(view, view.Write);
        });
}

internal sealed record OsdPerfView(IReadOnlyList<OsdPerfView.Pace> Osds)
{
    /// <param name="CommitLatencyMs">
    /// The median of the last seconds, or 0 if the disk was idle. The read latency is measured the same way.
    /// </param>
    /// <param name="LastingCommitLatencyMs">The 25th percentile of the last minutes, or 0 if it is not known yet.</param>
    internal sealed record Pace(
        int Id,
        string DeviceClass,
        double CommitLatencyMs,
        double ReadLatencyMs,
        double LastingCommitLatencyMs,
        double LastingReadLatencyMs,
        ulong SlowestHeartbeatMs,
        ulong ReadErrors,
        string Version,
        string Status,
        string DiskIo);

    public static OsdPerfView Of(DfReply reply) => new(
        [.. reply.Osds.Select(o => new Pace(
            o.Osd_,
            o.DeviceClass,
            Ms(o.Stat?.CommitLatencyUs),
            Ms(o.Stat?.ReadLatencyUs),
            Ms(o.Stat?.LastingCommitLatencyUs),
            Ms(o.Stat?.LastingReadLatencyUs),
            o.Stat?.SlowestHeartbeatMs ?? 0,
            o.Stat?.ReadErrors ?? 0,
            o.Stat?.Version ?? "",
            o.Up ? "up" : "down",
            o.Stat?.DiskIo ?? ""))]);

    public void Write(TextWriter output)
    {
        TextTable table = new TextTable(
            "ID", "CLASS", "COMMIT", "READ", "COMMIT/2MIN", "READ/2MIN", "HEARTBEAT", "READ ERRORS", "VERSION", "STATUS", "DISK I/O")
            .Right(0, 2, 3, 4, 5, 6, 7);
        foreach (Pace row in Osds)
        {
            table.Add(
                row.Id.ToString(CultureInfo.InvariantCulture),
                row.DeviceClass,
                Time(row.CommitLatencyMs),
                Time(row.ReadLatencyMs),
                Time(row.LastingCommitLatencyMs),
                Time(row.LastingReadLatencyMs),
                Time(row.SlowestHeartbeatMs),
                row.ReadErrors.ToString(CultureInfo.InvariantCulture),
                row.Version,
                row.Status,
                row.DiskIo);
        }

        table.Write(output);
    }

    private static double Ms(ulong? us) => (us ?? 0) / 1000.0;

    private static string Time(double ms) => ms > 0 ? $"{Units.Number(ms, "0.0")}ms" : "";
}
