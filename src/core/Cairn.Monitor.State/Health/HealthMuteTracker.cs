using System.Collections.Immutable;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Clears a non-sticky mute when its check clears or gets worse, because the mute applies only to the problem that was
/// known when it was set.
/// </summary>
/// <remarks>
/// Source: Ceph documentation, "Health checks", "Muting health checks". This state is not persisted: a new leader
/// starts from the current counts.
/// </remarks>
public sealed class HealthMuteTracker
{
    // This is the last count of each muted check, by code.
    private readonly SortedDictionary<string, ulong> _lastCounts = new(StringComparer.Ordinal);

    public void Clear() => _lastCounts.Clear();

    /// <summary>
    /// Finds the non-sticky mutes whose checks have cleared, or have a higher count than in the previous call. The
    /// counts of the others are remembered for the next call.
    /// </summary>
    /// <returns>The codes of the checks whose mutes should be cleared.</returns>
    public ImmutableArray<string> FindMutesToClear(MonitorState state, HealthReport report)
    {
        ForgetUnmutedChecks(state);

        var cleared = ImmutableArray.CreateBuilder<string>();
        foreach ((string code, HealthMute mute) in state.Mutes)
        {
            if (mute.Sticky)
            {
                continue;
            }

            ulong count = report.Checks.FirstOrDefault(check => check.Code == code)?.Count ?? 0;
            bool hasWorsened = _lastCounts.TryGetValue(code, out ulong previousCount) && count > previousCount;
            bool hasCleared = count == 0;
            if (hasCleared || hasWorsened)
            {
                cleared.Add(code);
            }
            else
            {
                _lastCounts[code] = count;
            }
        }

        return cleared.ToImmutable();
    }

    /// <summary>Forgets the counts of checks that are no longer muted, so that a later mute starts afresh.</summary>
    private void ForgetUnmutedChecks(MonitorState state)
    {
        string[] unmutedCodes = [.. _lastCounts.Keys.Where(code => !state.Mutes.ContainsKey(code))];
        foreach (string code in unmutedCodes)
        {
            _lastCounts.Remove(code);
        }
    }
}
