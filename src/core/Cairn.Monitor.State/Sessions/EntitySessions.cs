using System.Collections.Immutable;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Sessions;

/// <summary>The sessions of one entity in the <see cref="CommandSessionTable"/>.</summary>
/// <param name="Horizon">No command that was executed at a higher count belongs to an evicted session.</param>
internal sealed record EntitySessions(ulong Horizon)
{
    public int Count => ById.Count;

    /// <summary>The session of the entity's latest command. There must be one.</summary>
    public SessionRecord Newest => ById[ByLastUse.Max.Id];

    public IEnumerable<SessionRecord> OldestFirst => ByLastUse.Select(use => ById[use.Id]);

    private ImmutableSortedDictionary<Guid, SessionRecord> ById { get; init; } =
        ImmutableSortedDictionary<Guid, SessionRecord>.Empty;

    private ImmutableSortedSet<LastUse> ByLastUse { get; init; } =
        ImmutableSortedSet<LastUse>.Empty.WithComparer(LastUse.ByCount);

    public SessionRecord? Find(ByteString id) => ById.GetValueOrDefault(WireGuid.Read(id));

    /// <summary>Adds a session, or replaces the one with the same ID.</summary>
    public EntitySessions With(SessionRecord record)
    {
        Guid id = WireGuid.Read(record.Id);
        ImmutableSortedSet<LastUse> byLastUse = ByLastUse;
        if (ById.TryGetValue(id, out SessionRecord? previous))
        {
            byLastUse = byLastUse.Remove(new LastUse(previous.Count, id));
        }

        return this with
        {
            ById = ById.SetItem(id, record),
            ByLastUse = byLastUse.Add(new LastUse(record.Count, id)),
        };
    }

    /// <summary>Evicts the expired sessions and the oldest ones beyond the limit, but never the newest.</summary>
    /// <param name="expiredUntilMs">A session has expired if it was not used after this cluster time.</param>
    public EntitySessions Trim(long limit, long expiredUntilMs)
    {
        EntitySessions sessions = this;
        while (sessions.Count > 1)
        {
            LastUse oldest = sessions.ByLastUse.Min;
            bool hasExpired = ById[oldest.Id].ClockMs <= expiredUntilMs;
            if (sessions.Count <= limit && !hasExpired)
            {
                break;
            }

            sessions = sessions with
            {
                ById = sessions.ById.Remove(oldest.Id),
                ByLastUse = sessions.ByLastUse.Remove(oldest),
                Horizon = oldest.Count,
            };
        }

        return sessions;
    }

    /// <summary>A session's ID, and the count of its latest command.</summary>
    private readonly record struct LastUse(ulong Count, Guid Id)
    {
        public static IComparer<LastUse> ByCount { get; } =
            Comparer<LastUse>.Create(static (a, b) => a.Count.CompareTo(b.Count));
    }
}
