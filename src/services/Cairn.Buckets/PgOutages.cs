using System.Collections.Concurrent;
using Cairn.Maps;
using Cairn.Messaging;

namespace Cairn.Buckets;

/// <summary>
/// Remembers which PGs of a pool do not answer, for callers that have an alternative. A PG counts as down for as long as
/// an overdue operation on it is waiting. That operation detects the end of the outage, so no others need to be sent.
/// </summary>
/// <remarks>A PG that is only slow counts as down too, so an alternative must be correct at any time.</remarks>
internal sealed class PgOutages(CairnClient client, PoolContext pool)
{
    /// <summary>This is far more than a busy hard disk needs, and far less than the timeouts of S3 clients.</summary>
    public const long MaxDelayMs = 500;

    private readonly ConcurrentDictionary<PgId, Task> _overdue = new();
    private readonly ConcurrentDictionary<PgId, PgQueue> _queues = new();

    /// <summary>The monotonic time for a <see cref="PgQueue"/>.</summary>
    public long NowMs => client.Time.GetMonotonicMs();

    /// <summary>Returns the queue of an object's PG.</summary>
    public PgQueue GetQueue(string objectName) => _queues.GetOrAdd(GetPg(objectName), static _ => new PgQueue());

    public bool IsDown(string objectName) => FindOverdue(objectName) is not null || GetQueue(objectName).IsFull(NowMs);

    /// <summary>Returns the overdue operation that is waiting for the PG of an object, or null if there is none.</summary>
    public Task? FindOverdue(string objectName)
    {
        _overdue.TryGetValue(GetPg(objectName), out Task? operation);
        return operation is { IsCompleted: false } ? operation : null;
    }

    /// <summary>
    /// Waits briefly for an operation on an object, unless its PG is down, and returns whether the operation has ended.
    /// It does not throw if the operation fails.
    /// </summary>
    public async ValueTask<bool> EndsPromptlyAsync(string objectName, Task operation)
    {
        if (IsDown(objectName))
        {
            // A full queue fails an operation at once, without asking the PG.
            return operation.IsCompletedSuccessfully;
        }

        await operation
            .WaitAsync(TimeSpan.FromMilliseconds(MaxDelayMs), client.Time)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext);
        if (operation.IsCompleted)
        {
            return true;
        }

        _overdue[GetPg(objectName)] = operation;
        return false;
    }

    private PgId GetPg(string objectName)
    {
        // If the pool has been removed, all operations fail at once, so the result does not matter.
        OsdMap map = client.Map;
        return map.Pools.ContainsKey(pool.PoolId) ? map.ObjectToPg(pool.PoolId, nspace: "", objectName) : default;
    }
}
