using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State;

public enum StateEventKind
{
    Map = 1,
    OsdUp,
    OsdDown,
    OsdIn,
    OsdOut,
    OsdCreated,
    OsdRemoved,
    PoolCreated,
    PoolRemoved,
    PoolChanged,
    Flags,
    Crush,
    Health,
    Leader,
    Config,
    Monitors,
    Namespace,
}

/// <summary>An event that is worth showing to an operator.</summary>
/// <param name="Osd">The OSD it is about, or <see cref="OsdId.Nobody"/>.</param>
public sealed record StateEvent(StateEventKind Kind, HealthSeverity Severity, string Message, Epoch Epoch, OsdId Osd)
{
    /// <summary>The timestamp of the log entry.</summary>
    public long UnixMs { get; init; }
}
