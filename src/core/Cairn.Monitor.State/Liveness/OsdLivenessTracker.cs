using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// Combines the leader's decisions about which OSDs are up. The state is in memory only: OSDs repeat their reports and
/// boot requests, and holds are in the map, so a new leader catches up within seconds.
/// </summary>
public sealed class OsdLivenessTracker
{
    private readonly OsdFailureDetector _failures = new();
    private readonly ReportTimeoutDetector _reportTimeouts = new();
    private readonly BrokenLinkDetector _brokenLinks = new();
    private readonly TakeoverPolicy _takeovers = new();

    /// <summary>Discards everything at the start of a period of leadership.</summary>
    public void Clear()
    {
        _failures.Clear();
        _reportTimeouts.Clear();
        _brokenLinks.Clear();
        _takeovers.Clear();
    }

    /// <inheritdoc cref="OsdFailureDetector.Add"/>
    public void AddFailureReport(OsdMap map, FailureReport report, long nowMs) => _failures.Add(map, report, nowMs);

    /// <summary>Records a boot request, and returns the change to propose: a copy that also has its allies.</summary>
    public OsdBooted WithAllies(OsdMap map, OsdBooted boot, long nowMs)
    {
        OsdBooted completed = boot.Clone();
        completed.Allies.AddRange(_takeovers.FindAllies(map, boot, nowMs));
        return completed;
    }

    /// <summary>Returns the OSDs to mark down now.</summary>
    public ImmutableArray<OsdMarkDown> Evaluate(OsdMap map, ClusterStats stats, LivenessOptions options, long nowMs)
    {
        ImmutableArray<OsdMarkDown> reported = _failures.Evaluate(map, options, nowMs);
        ImmutableArray<OsdMarkDown> silent = _reportTimeouts.Evaluate(map, stats, _failures, options, nowMs);
        IReadOnlyList<ReportedLink> links = _failures.ListReportedLinks();
        _brokenLinks.Observe(links, stats);

        // These changes may remove one end of a broken link, and the other end must then stay up.
        if (reported.Length > 0 || silent.Length > 0)
        {
            return [.. reported, .. silent];
        }

        return _brokenLinks.Evaluate(map, links, options);
    }
}
