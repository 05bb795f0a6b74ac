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
    private readonly SortedDictionary<string, ulong> _counts = new(StringComparer.Ordinal);

    public void Clear() => _counts.Clear();

    /// <returns>The codes of the checks whose mutes should be cleared.</returns>
    public ImmutableArray<string> FindMutesToClear(MonitorState state, HealthReport report)
    {
        foreach (string unmuted in _counts.Keys.Where(code => !state.Mutes.ContainsKey(code)).ToArray())
        {
            _counts.Remove(unmuted);
        }

        var cleared = ImmutableArray.CreateBuilder<string>();
        foreach (string code in state.Mutes.Where(m => !m.Value.Sticky).Select(m => m.Key))
        {
            ulong count = report.Checks.FirstOrDefault(c => c.Code == code)?.Count ?? 0;
            if (count == 0 || count > _counts.GetValueOrDefault(code, count))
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
