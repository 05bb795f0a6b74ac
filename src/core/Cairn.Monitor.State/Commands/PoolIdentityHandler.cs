using System.IO.Hashing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Google.Protobuf;

namespace Cairn.Monitor.State.Commands;

/// <summary>Assigns and checks <see cref="OsdMap.PoolIdentities"/>.</summary>
internal static class PoolIdentityHandler
{
    /// <summary>Gives a new pool its identity.</summary>
    /// <param name="commandId">
    /// The ID of the command that creates the pool. It is random, and the same on every monitor.
    /// </param>
    public static void Assign(Draft draft, long pool, ByteString commandId)
    {
        ulong identity = Math.Max(XxHash3.HashToUInt64(commandId.Span), 1);
        draft.Map = draft.Map with { PoolIdentities = draft.Map.PoolIdentities.SetItem(pool, identity) };
    }

    /// <summary>Rejects a command that is meant for another pool with the same ID.</summary>
    public static ChangeResult? Validate(Draft draft, Command command)
    {
        IEnumerable<NamespaceName?> names = command.SnapshotCreate is { } create
            ? create.Namespaces.AsEnumerable<NamespaceName?>()
            :
            [
                command.SnapshotRemove?.Namespace,
                command.SnapshotScheduleSet?.Namespace,
                command.SnapshotDetach?.Namespace,
            ];
        NamespaceName? stale = names.FirstOrDefault(n =>
            n is { HasPoolIdentity: true } && n.PoolIdentity != draft.Map.GetPoolIdentity(n.Pool)
        );
        return stale is not null
            ? ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool {stale.Pool} does not exist")
            : null;
    }

    /// <summary>Rejects a command that is meant for another pool with the same name.</summary>
    public static ChangeResult? ValidateName(Pool pool, long? expectedId) =>
        (expectedId ?? pool.Id) != pool.Id
            ? ChangeResult.Refused(
                ErrorCode.ConcurrentChange,
                $"the name '{pool.Name}' now refers to another pool, so nothing was changed"
            )
            : null;
}
