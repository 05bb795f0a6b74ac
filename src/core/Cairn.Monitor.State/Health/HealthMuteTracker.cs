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
    private readonly SortedDictionary<string, ulong> _counts = new(StringComparer.Ordinal);

    public void Clear() => _counts.Clear();

    /// <returns>The codes of the checks whose mutes should be cleared.</returns>
    public ImmutableArray<string> FindMutesToClear(MonitorState state, HealthReport report)
    {
        string[] unmutedCodes = [.. _counts.Keys.Where(code => !state.Mutes.ContainsKey(code))];
        foreach (string code in unmutedCodes)
        {
            _counts.Remove(code);
        }

        var cleared = ImmutableArray.CreateBuilder<string>();
        foreach ((string code, HealthMute mute) in state.Mutes)
        {
            if (mute.Sticky)
            {
                continue;
            }

            ulong count = report.Checks.FirstOrDefault(check => check.Code == code)?.Count ?? 0;
            bool hasWorsened = _counts.TryGetValue(code, out ulong previousCount) && count > previousCount;
            if (count == 0 || hasWorsened)
            {
                cleared.Add(code);
            }
            else
            {
                _counts[code] = count;
            }
        }

        return cleared.ToImmutable();
    }
}
