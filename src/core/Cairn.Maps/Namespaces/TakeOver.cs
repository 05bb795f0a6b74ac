using Cairn.Maps.Commands;

namespace Cairn.Maps.Namespaces;

/// <summary>
/// How a process takes over a namespace. First the monitors name it as the writer, in a new epoch. Then every PG of the pool answers one
/// request of that epoch: its primary has the map by then, carries out no more of the former writer, and has seen the end of what it had
/// begun. From there on nothing of the former writer is still to come, whatever waits where, and what is read is what stays.
/// </summary>
/// <remarks>
/// A primary that is cut off together with the former writer can't commit anything alone. The PG's next primary answers in its place.
/// </remarks>
public static class TakeOver
{
    /// <param name="seen">The epoch of the map that the caller based its decision on.</param>
    /// <param name="share">Whether to join the current writers rather than replace them.</param>
    /// <param name="place">See <see cref="NamespaceWriter.Place"/>.</param>
    /// <param name="shares">Whether other processes may write at the same time.</param>
    public static Command Ask(
        NamespaceId id,
        Epoch seen,
        string entity,
        ulong incarnation,
        string host,
        bool share,
        string place = "",
        bool shares = false) => new()
    {
        NamespaceTake = new NamespaceTake
        {
            Pool = id.Pool,
            Namespace = id.Name,
            Seen = seen.Value,
            Entity = entity,
            Incarnation = incarnation,
            Host = host,
            Share = share,
            Place = place,
            Shares = shares,
        },
    };

    /// <summary>
    /// Whether who decided by the map of some epoch still decides by what is: of two who take a namespace from the same holder one was
    /// too late, and so is who has not heard that it was removed.
    /// </summary>
    public static bool IsAsSeen(OsdMap map, NamespaceId id, Epoch seen) =>
        (map.Namespaces.GetValueOrDefault(id)?.Generation ?? map.NamespacesForgottenIn) <= seen;

    /// <summary>
    /// Who has to answer before the new writer may begin. Those that split off later have their parent's map, or a newer one.
    /// </summary>
    /// <param name="map">The map of the epoch in which the namespace was taken, or a later one.</param>
    public static IEnumerable<PgId> PgsToAnswer(OsdMap map, long pool)
    {
        uint count = map.Pools.TryGetValue(pool, out Pool? found) ? found.PgNum : 0;
        for (uint seed = 0; seed < count; seed++)
        {
            yield return new PgId(pool, seed);
        }
    }
}
