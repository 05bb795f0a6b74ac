using System.Collections.Immutable;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Ends a mute that is not sticky when its check is gone, or counts more than before: what was muted was the trouble known then.
/// </summary>
/// <remarks>
/// Source: Ceph documentation, "Health checks", "Muting health checks". This state is not stored: a new leader starts from the counts that
/// it finds.
/// </remarks>
public sealed class MuteJudge
{
    private readonly SortedDictionary<string, ulong> _counts = new(StringComparer.Ordinal);

    public void Clear() => _counts.Clear();

    /// <returns>The checks whose mute should end.</returns>
    public ImmutableArray<string> Judge(MonitorState state, HealthReport report)
    {
        foreach (string gone in _counts.Keys.Where(code => !state.Mutes.ContainsKey(code)).ToArray())
        {
            _counts.Remove(gone);
        }

        var over = ImmutableArray.CreateBuilder<string>();
        foreach (string code in state.Mutes.Where(m => !m.Value.Sticky).Select(m => m.Key))
        {
            ulong count = report.Checks.FirstOrDefault(c => c.Code == code)?.Count ?? 0;
            if (count == 0 || count > _counts.GetValueOrDefault(code, count))
            {
                over.Add(code);
            }
            else
            {
                _counts[code] = count;
            }
        }

        return over.ToImmutable();
    }
}
