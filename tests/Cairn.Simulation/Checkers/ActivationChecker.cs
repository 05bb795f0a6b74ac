using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that peering never settles on a log that ends before a write that was acknowledged in an earlier interval.
/// Clients would notice only if the PG also had enough members to serve them. The check does not apply if disks that
/// held the only replica were lost.
/// </summary>
/// <remarks>The child of a split is checked only once it has acknowledged a write of its own.</remarks>
public sealed class ActivationChecker : IChecker
{
    private readonly Dictionary<PgId, Acknowledgement> _newestAcknowledged = [];
    private Violation? _first;

    public IEnumerable<Violation> Check(SimCluster simCluster) => _first is null ? [] : [_first];

    internal void OnReply(PgCore primary, OsdOp request, OsdOpReply reply)
    {
        PgId pg = primary.Id.WithoutShard;
        bool isAcknowledgedWrite = reply.Status == OpStatus.Ok && request.Steps.Any(static step => step.IsWrite);
        if (isAcknowledgedWrite && reply.Version > _newestAcknowledged.GetValueOrDefault(pg).Version)
        {
            _newestAcknowledged[pg] = new Acknowledgement(reply.Version, primary.Interval.Since);
        }
    }

    internal void OnActivating(PgCore primary)
    {
        (Eversion acknowledged, Epoch interval) = _newestAcknowledged.GetValueOrDefault(primary.Id.WithoutShard);

        // A primary that is behind on maps may still be peering in an interval that has already been replaced.
        bool isFromEarlierInterval = interval < primary.Interval.Since;
        if (isFromEarlierInterval && primary.Log.Head < acknowledged)
        {
            _first ??= new Violation(
                "peering keeps every acknowledged write",
                $"{primary.Whoami} activates pg {primary.Id} in {primary.Interval.Since} "
                    + $"at {primary.Log.Head}, before {acknowledged}"
            );
        }
    }

    /// <param name="Version">The version in the reply.</param>
    /// <param name="Interval">
    /// The first epoch of the interval in which the reply was sent. For a resent request, this may be later than the
    /// write's own interval.
    /// </param>
    private readonly record struct Acknowledgement(Eversion Version, Epoch Interval);
}
