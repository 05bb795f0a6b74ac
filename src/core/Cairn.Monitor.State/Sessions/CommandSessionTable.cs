using System.Collections.Immutable;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Sessions;

/// <summary>
/// The sessions of all clients, by which a command is executed at most once, however often and late its copies arrive.
/// </summary>
/// <remarks>
/// <para>
/// A session has one command in flight, and the table keeps the result of its latest one. The table is bounded, so it
/// must also recognize the commands of sessions that it has evicted. For that, it counts the commands that it has
/// executed. Each command carries a stamp: a value of that count from before the command could first be executed. An
/// eviction raises a horizon to the count of the session's latest command, which is above the stamps of all commands
/// that the session has executed. A command of an unknown session is thus new if its stamp is not below the horizon.
/// Otherwise its outcome is unknown, and it is not executed.
/// </para>
/// <para>
/// Each entity has its own sessions and horizon, and a command evicts only sessions of its own entity. A result is
/// recorded by the log entry that executes its command, so a crash cannot separate the two.
/// </para>
/// <para>Source: Ongaro, "Consensus: Bridging Theory and Practice", section 6.3.</para>
/// </remarks>
public sealed record CommandSessionTable
{
    /// <summary>
    /// The default of <see cref="Limits.SessionsPerEntityMax"/>. It allows for several servers that share an entity,
    /// and open thousands of volumes at once. The limits do not count bytes, because a release may reword a result.
    /// </summary>
    public const uint DefaultSessionsPerEntity = 8192;

    /// <summary>The cluster time after which an idle session expires. No client retries for this long.</summary>
    public const long LifetimeMs = 3_600_000;

    /// <summary>The owner of all monitors' sessions. A command of one monitor may be retried through another.</summary>
    public const string Monitors = "mon";

    /// <summary>The table is full when it has as many sessions as this number of entities may have.</summary>
    private const int FullEntities = 4;

    /// <summary>The factor by which each entity's limit is lower while the table is full.</summary>
    private const int FullTableDivisor = 32;

    private const int SessionIdBytes = 16;

    public static CommandSessionTable Empty { get; } = new();

    /// <summary>The stamp for a command that has not been sent with one yet.</summary>
    public SessionStamp Stamp => new() { Generation = Generation, Count = Executed };

    /// <summary>The number of sessions of all entities.</summary>
    public int Count { get; private init; }

    /// <summary>Distinguishes this table from those that were lost in a monitor recovery.</summary>
    private ulong Generation { get; init; }

    /// <summary>The number of commands that have been executed in a session.</summary>
    private ulong Executed { get; init; }

    /// <summary>The horizon of the entities that have no sessions.</summary>
    private ulong Horizon { get; init; }

    private ImmutableSortedDictionary<string, EntitySessions> Entities { get; init; } =
        ImmutableSortedDictionary.Create<string, EntitySessions>(StringComparer.Ordinal);

    /// <summary>The keys of <see cref="Entities"/>, by the count of each entity's latest command.</summary>
    private ImmutableSortedDictionary<ulong, string> EntitiesByLastUse { get; init; } =
        ImmutableSortedDictionary<ulong, string>.Empty;

    /// <summary>Returns an empty table that accepts none of the stamps of other generations.</summary>
    public static CommandSessionTable CreateGeneration(ulong generation) => new() { Generation = generation };

    /// <summary>Returns the session of a command that has only an ID. It has the oldest stamp.</summary>
    public static CommandSession CreateImplicitSession(ByteString commandId) =>
        new() { Id = commandId, Stamp = new SessionStamp() };

    /// <summary>Returns the result of a command if it is the latest of its session, and otherwise null.</summary>
    public ChangeResult? FindResult(string entity, CommandSession command)
    {
        SessionRecord? latest = GetSessions(GetOwner(entity)).Find(command.Id);
        return latest?.Sequence == command.Sequence ? ChangeResult.FromWire(latest.Result) : null;
    }

    /// <summary>
    /// Returns the reply to a command that must not be executed, or null if the command may be new. The reply is also
    /// correct if this table is outdated, so the leader can send it without a log entry.
    /// </summary>
    public ChangeResult? FindReply(string entity, CommandSession command)
    {
        // This is the ID of the session. Commands within a session are identified by their sequence numbers.
        if (command.Id.Length != SessionIdBytes)
        {
            return ChangeResult.Invalid("the command ID or the session ID is missing or is not 16 bytes long");
        }

        ChangeResult? result = FindResult(entity, command);
        if (result is not null)
        {
            return result;
        }

        // A stamp is the count of executed commands as the sender saw it before first sending this one. It shows
        // whether the command is old enough to have been executed and its result discarded.
        if (command.Stamp is null)
        {
            string message = "the command has no stamp; send it again with the stamp of this reply";
            return new ChangeResult(CommandStatus.StampRequired, message) { Code = ErrorCode.Refused };
        }

        return RefuseIfResultMayBeLost(entity, command);
    }

    /// <summary>Refuses a command without a stored result if it may have been executed nevertheless.</summary>
    /// <remarks>
    /// The command's stamp is a count of executed commands from before it could first be executed. The horizon is the
    /// count up to which the entity's results may have been discarded.
    /// </remarks>
    /// <returns>A reply that the outcome is unknown, or null if the command may be new.</returns>
    private ChangeResult? RefuseIfResultMayBeLost(string entity, CommandSession command)
    {
        if (command.Stamp.Generation != Generation)
        {
            return CreateUnknownOutcome("its stamp is from before the monitors were recovered");
        }

        EntitySessions sessions = GetSessions(GetOwner(entity));
        SessionRecord? latest = sessions.Find(command.Id);

        // The session may be missing because it was discarded after this command had been executed.
        if (latest is null && command.Stamp.Count < sessions.Horizon)
        {
            return CreateUnknownOutcome(
                $"the monitors have discarded results of {entity} that are newer than its stamp"
            );
        }

        // A session keeps only the result of its latest command.
        if (latest is not null && command.Sequence < latest.Sequence)
        {
            return CreateUnknownOutcome("its session has continued with a later command");
        }

        return null;
    }

    /// <summary>Decides whether to execute a command of the log entry that is being applied.</summary>
    /// <returns>Null if the command is new, and otherwise its reply.</returns>
    internal ChangeResult? Admit(string entity, CommandSession command)
    {
        ChangeResult? reply = FindReply(entity, command);
        if (reply is not null)
        {
            return reply;
        }

        // FindReply cannot make this check, because a new leader may not have applied all committed entries yet.
        if (command.Stamp.Count > Executed)
        {
            return CreateUnknownOutcome("these monitors have not issued its stamp");
        }

        return null;
    }

    /// <summary>Records the result of a command that was admitted, and evicts and expires sessions.</summary>
    /// <param name="clockMs">The cluster time.</param>
    internal CommandSessionTable Record(
        string entity,
        CommandSession command,
        ChangeResult result,
        Limits limits,
        long clockMs
    )
    {
        SessionRecord record = new()
        {
            Id = command.Id,
            Sequence = command.Sequence,
            Result = result.ToStored(),
            Count = Executed + 1,
            ClockMs = clockMs,
        };

        long expiredUntilMs = clockMs - LifetimeMs;
        string owner = GetOwner(entity);
        EntitySessions sessions = GetSessions(owner).With(record).Trim(GetEntityLimit(limits), expiredUntilMs);

        CommandSessionTable table = WithEntity(owner, sessions) with { Executed = record.Count };
        return table.RemoveExpiredEntities(expiredUntilMs);
    }

    /// <summary>Stores the epoch in the result of a command, unless the same entry has displaced that result.</summary>
    internal CommandSessionTable SetResultEpoch(string entity, CommandSession command, uint epoch)
    {
        string owner = GetOwner(entity);
        EntitySessions sessions = GetSessions(owner);
        SessionRecord? latest = sessions.Find(command.Id);
        if (latest is null || latest.Sequence != command.Sequence)
        {
            return this;
        }

        SessionRecord completed = latest.Clone();
        completed.Result.Epoch = epoch;
        return this with { Entities = Entities.SetItem(owner, sessions.With(completed)) };
    }

    /// <returns>Null for the table of a new cluster, which is omitted from snapshots.</returns>
    internal SessionTableState? ToWire()
    {
        if (Generation == 0 && Executed == 0)
        {
            return null;
        }

        SessionTableState wire = new() { Stamp = Stamp, Horizon = Horizon };
        foreach ((string owner, EntitySessions sessions) in Entities)
        {
            EntitySessionsState entity = new() { Entity = owner, Horizon = sessions.Horizon };
            entity.Sessions.AddRange(sessions.OldestFirst);
            wire.Entities.Add(entity);
        }

        return wire;
    }

    /// <summary>
    /// Restores the table of command results, which keeps retried commands from being executed twice. The stamp counts
    /// the executed commands, and a horizon is the count up to which results may have been discarded.
    /// </summary>
    internal static CommandSessionTable FromWire(SessionTableState? wire)
    {
        if (wire is null)
        {
            return Empty;
        }

        CommandSessionTable table = new()
        {
            Generation = wire.Stamp.Generation,
            Executed = wire.Stamp.Count,
            Horizon = wire.Horizon,
        };
        foreach (EntitySessionsState entity in wire.Entities)
        {
            EntitySessions sessions = new(entity.Horizon);
            foreach (SessionRecord record in entity.Sessions)
            {
                sessions = sessions.With(record);
            }

            table = table.WithEntity(entity.Entity, sessions);
        }

        return table;
    }

    private static string GetOwner(string entity) =>
        entity.StartsWith("mon.", StringComparison.Ordinal) ? Monitors : entity;

    private static ChangeResult CreateUnknownOutcome(string reason)
    {
        string message =
            $"the command may or may not have been applied: {reason}; "
            + "check whether it has taken effect before you repeat it";
        return new ChangeResult(CommandStatus.OutcomeUnknown, message) { Code = ErrorCode.OutcomeUnknown };
    }

    private EntitySessions GetSessions(string owner) =>
        Entities.GetValueOrDefault(owner) ?? new EntitySessions(Horizon);

    /// <summary>
    /// Returns how many sessions an entity keeps when it sends a command. A full table lowers that number instead of
    /// evicting the sessions of other entities or refusing new ones.
    /// </summary>
    private long GetEntityLimit(Limits limits)
    {
        long limit = limits.SessionsPerEntityMax == 0 ? DefaultSessionsPerEntity : limits.SessionsPerEntityMax;
        bool isFull = Count >= FullEntities * limit;
        return isFull ? limit / FullTableDivisor : limit;
    }

    private CommandSessionTable WithEntity(string owner, EntitySessions sessions)
    {
        ImmutableSortedDictionary<ulong, string> byLastUse = EntitiesByLastUse;
        int count = Count;
        if (Entities.TryGetValue(owner, out EntitySessions? previous))
        {
            byLastUse = byLastUse.Remove(previous.Newest.Count);
            count -= previous.Count;
        }

        return this with
        {
            Entities = Entities.SetItem(owner, sessions),
            EntitiesByLastUse = byLastUse.Add(sessions.Newest.Count, owner),
            Count = count + sessions.Count,
        };
    }

    /// <summary>Removes the entities whose sessions have all expired, and raises the horizon for them.</summary>
    private CommandSessionTable RemoveExpiredEntities(long expiredUntilMs)
    {
        CommandSessionTable table = this;
        foreach ((ulong lastUse, string owner) in EntitiesByLastUse)
        {
            EntitySessions sessions = Entities[owner];
            if (sessions.Newest.ClockMs > expiredUntilMs)
            {
                break;
            }

            table = table with
            {
                Entities = table.Entities.Remove(owner),
                EntitiesByLastUse = table.EntitiesByLastUse.Remove(lastUse),
                Count = table.Count - sessions.Count,
                Horizon = lastUse,
            };
        }

        return table;
    }
}
