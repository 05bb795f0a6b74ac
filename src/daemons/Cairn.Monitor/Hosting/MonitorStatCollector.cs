using Cairn.Daemons.Metrics;
using Cairn.Hosting;
using Cairn.Maps.Stats;
using Cairn.Messaging.DataPlane;
using Cairn.Monitor.Certificates;
using Cairn.Security;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Collects the statistics that this monitor reports about itself for health checks. <see cref="MonitorDiskWatchdog"/>
/// checks the disk in the background, so callers never wait for it.
/// </summary>
internal sealed class MonitorStatCollector(
    MonitorSettings settings,
    EntityIdentity identity,
    MonitorDiskWatchdog disk,
    MetricsEndpoint metrics,
    RejectionLog rejectionLog,
    CertificateIssuer issuer
)
{
    public MonitorStat Collect() =>
        new()
        {
            Host = Environment.MachineName,
            DataDirectory = settings.DataDirectory,
            DataTotalBytes = (ulong)disk.Space.Total,
            DataAvailableBytes = (ulong)disk.Space.Available,
            DataAvailableMinBytes = (ulong)settings.MinAvailableBytes,
            CertificateExpiryUnixMs = identity.ExpiresUnixMs,
            CaExpiryUnixMs = identity.CaExpiresUnixMs,
            KeyId = identity.Credential.KeyId,
            CertificateGeneration = identity.Credential.Generation,
            LacksCaKey = issuer.LacksCaKey,
            RejectionReasons = { rejectionLog.Reasons },
            ClientExcesses = { rejectionLog.Excesses },
            Version = ReleaseVersion.Text,
            MetricsAddress = metrics.Address,
            MetricsProblem = metrics.Problem,
        };
}
