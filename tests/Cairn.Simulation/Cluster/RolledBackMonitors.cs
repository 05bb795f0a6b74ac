using Cairn.Maps;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Wire;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Monitors that continue from an older backup of their data, and so reuse epochs with different contents.
/// </summary>
internal sealed class RolledBackMonitors(MonitorState backup)
{
    private readonly List<OsdMap> _maps = [backup.Map!];

    /// <summary>The newest map in the backup, after which the two histories diverge.</summary>
    public OsdMap Origin => _maps[0];

    public MonitorState State { get; private set; } = backup;

    public void Apply(LogEntry entry)
    {
        State = State.Apply(entry).State;
        if (State.Epoch > _maps[^1].Epoch)
        {
            _maps.Add(State.Map!);
        }
    }

    /// <param name="fullMapOnly">
    /// Whether the monitors have trimmed the intermediate epochs, so that only the newest map is left.
    /// </param>
    public IReadOnlyList<OsdMap> GetMapsAfter(Epoch epoch, bool fullMapOnly)
    {
        IEnumerable<OsdMap> newer = _maps.Where(map => map.Epoch > epoch);
        if (fullMapOnly)
        {
            newer = newer.TakeLast(1);
        }

        return [.. newer];
    }
}
