using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging;
using Grpc.Core;

namespace Cairn.Cli.Cluster;

/// <summary>Checks whether the OSDs have a map yet. Until they do, they still allow what that map forbids.</summary>
internal sealed class EpochAwareness(Monitors monitors, OsdAdmins osds)
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan AnswerMax = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(100);

    /// <summary>Waits until all OSDs that are up have the epoch.</summary>
    /// <returns>The OSDs that did not confirm it in time.</returns>
    public async Task<IReadOnlyList<OsdId>> WaitAsync(Epoch epoch, CancellationToken cancellationToken)
    {
        long start = monitors.Time.GetMonotonicMs();
        HashSet<OsdId> aware = [];
        while (true)
        {
            OsdMap map = await monitors.MapAsync(cancellationToken);
            OsdId[] asked =
                [.. Enumerable.Range(0, map.Osds.Length).Select(static i => new OsdId(i)).Where(o => map.IsUp(o) && !aware.Contains(o))];
            bool[] answers = await Task.WhenAll(asked.Select(o => HasAsync(map, o, epoch, cancellationToken)));
            aware.UnionWith(asked.Where((_, i) => answers[i]));
            OsdId[] unaware = [.. asked.Where((_, i) => !answers[i])];
            if (unaware.Length == 0 || monitors.Time.GetMonotonicMs() - start > Patience.TotalMilliseconds)
            {
                return unaware;
            }

            await Task.Delay(Pause, monitors.Time, cancellationToken);
        }
    }

    private async Task<bool> HasAsync(OsdMap map, OsdId osd, Epoch epoch, CancellationToken cancellationToken)
    {
        try
        {
            OsdStatusReply status = await osds.Of(map, osd).OsdStatusAsync(
                new OsdStatusRequest(), deadline: monitors.Time.GetDeadline(AnswerMax), cancellationToken: cancellationToken);
            return status.Epoch >= epoch.Value;
        }
        catch (RpcException) when (!cancellationToken.IsCancellationRequested)
        {
            return false;
        }
    }
}
