using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Setup;

/// <summary>A host that can be observed and changed, and its connection to the cluster.</summary>
public interface IProvisionedHost
{
    /// <summary>Waits until no other command provisions the host.</summary>
    /// <remarks>After a kill, the lock is released when the programs that the command has started have ended.</remarks>
    Task<IDisposable> LockAsync(CancellationToken cancellationToken);

    /// <summary>Observes what a goal needs, except for the map.</summary>
    Task<HostState> ObserveAsync(Goal goal, CancellationToken cancellationToken);

    /// <summary>Fetches a map that the leader has confirmed. An older one could lack a new OSD.</summary>
    /// <returns>Null if the host would rather wait for the monitors than fail.</returns>
    Task<OsdMap?> TryGetMapAsync(CancellationToken cancellationToken);

    /// <summary>Fetches the states of all PGs.</summary>
    Task<List<PgStat>> GetPgsAsync(CancellationToken cancellationToken);

    /// <summary>Applies a step durably.</summary>
    Task ApplyAsync(Step step, CancellationToken cancellationToken);
}
