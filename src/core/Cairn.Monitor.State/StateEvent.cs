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

/// <summary>A state change that is reported to administrators.</summary>
/// <param name="Osd">The affected OSD, or <see cref="OsdId.NoPrimary"/>.</param>
public sealed record StateEvent(StateEventKind Kind, HealthSeverity Severity, string Message, Epoch Epoch, OsdId Osd)
{
    /// <summary>The timestamp of the log entry.</summary>
    public long UnixMs { get; init; }
}
