using System.Collections.Immutable;
using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Membership;
using Cairn.Monitor.State.Health;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>
/// The exit reasons that daemons have reported. Every monitor receives them and keeps them in memory, so that the next
/// leader has them too.
/// </summary>
internal sealed class ExitReportRegistry(StateFeed feed, MonitorMembership members, TimeProvider time)
{
    private const int MaxReasonLength = 1000;

    /// <summary>The time within which a monitor has exited and the leader has noticed.</summary>
    private static readonly TimeSpan ExitGracePeriod = TimeSpan.FromSeconds(30);

    private ImmutableSortedDictionary<string, ExitReport> _reports = ImmutableSortedDictionary.Create<
        string,
        ExitReport
    >(StringComparer.Ordinal);

    /// <summary>The exit reports by daemon name, such as "osd.3".</summary>
    public IReadOnlyDictionary<string, ExitReport> Reports => Volatile.Read(ref _reports);

    /// <exception cref="RpcException">PermissionDenied if the caller is not a daemon in this cluster.</exception>
    public void Add(EntityName daemon, string reason)
    {
        if (!IsClusterDaemon(daemon))
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, $"{daemon} is not a daemon in this cluster")
            );
        }

        string truncated = reason.Length > MaxReasonLength ? reason[..MaxReasonLength] : reason;
        ExitReport report = new(truncated, feed.State.Epoch, time.GetUtcNow().ToUnixTimeMilliseconds());
        string name = daemon.ToString();
        ImmutableInterlocked.Update(ref _reports, reports => reports.SetItem(name, report));
    }

    /// <summary>
    /// Clears the monitors' exit reports once all are back in quorum. Recent reports are kept, because that monitor may
    /// still be shutting down and not yet be out of quorum.
    /// </summary>
    public void ClearMonitorReports()
    {
        long cutoffUnixMs = (time.GetUtcNow() - ExitGracePeriod).ToUnixTimeMilliseconds();
        ImmutableInterlocked.Update(ref _reports, RemoveMonitorReportsBefore, cutoffUnixMs);
    }

    private static ImmutableSortedDictionary<string, ExitReport> RemoveMonitorReportsBefore(
        ImmutableSortedDictionary<string, ExitReport> reports,
        long cutoffUnixMs
    )
    {
        ImmutableSortedDictionary<string, ExitReport> remaining = reports;
        foreach ((string daemon, ExitReport report) in reports)
        {
            if (daemon.StartsWith("mon.", StringComparison.Ordinal) && report.AtUnixMs < cutoffUnixMs)
            {
                remaining = remaining.Remove(daemon);
            }
        }

        return remaining;
    }

    private bool IsClusterDaemon(EntityName daemon) =>
        daemon.Type switch
        {
            EntityType.Osd => IsOsdInMap(daemon),
            EntityType.Monitor => members.IsKnownMonitor(daemon),
            _ => false,
        };

    private bool IsOsdInMap(EntityName osd) =>
        int.TryParse(osd.Id, NumberStyles.None, CultureInfo.InvariantCulture, out int id)
        && feed.State.Map?.GetOsd(new OsdId(id)) is not null;
}
