using Cairn.Daemons.Metrics;
using Cairn.Hosting;
using Cairn.Maps.Stats;
using Cairn.Messaging.DataPlane;
using Cairn.Security;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// What this monitor reports about itself for health checks. <see cref="MonitorDiskWatch"/> checks the disk in the background, so callers
/// never wait for it.
/// </summary>
internal sealed class SelfReport(
    MonitorSettings settings, EntityIdentity identity, MonitorDiskWatch disk, MetricsEndpoint metrics, KeptOut keptOut)
{
    public MonitorStat Describe() => new()
    {
        Host = Environment.MachineName,
        DataDirectory = settings.DataDirectory,
        DataTotalBytes = (ulong)disk.Room.Total,
        DataAvailableBytes = (ulong)disk.Room.Available,
        DataAvailableMinBytes = (ulong)settings.DataAvailMin,
        CertificateEndsUnixMs = identity.EndsUnixMs,
        CaEndsUnixMs = identity.AuthorityEndsUnixMs,
        KeptOut = { keptOut.Reasons },
        Version = ProgramVersion.Text,
        MetricsAddress = metrics.Address,
        MetricsProblem = metrics.Problem,
    };
}
