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
        // The identity 0 is reserved for a pool that has none.
        ulong identity = Math.Max(XxHash3.HashToUInt64(commandId.Span), 1);
        draft.Map = draft.Map with { PoolIdentities = draft.Map.PoolIdentities.SetItem(pool, identity) };
    }

    /// <summary>Rejects a command that is meant for another pool with the same ID.</summary>
    public static ChangeResult? Validate(Draft draft, Command command)
    {
        foreach (NamespaceName? name in GetNamespaces(command))
        {
            if (name is { HasPoolIdentity: true } && name.PoolIdentity != draft.Map.GetPoolIdentity(name.Pool))
            {
                return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool {name.Pool} does not exist");
            }
        }

        return null;
    }

    /// <summary>Rejects a command that is meant for another pool with the same name.</summary>
    public static ChangeResult? ValidateName(Pool pool, long? expectedId)
    {
        if (expectedId is null || expectedId == pool.Id)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.ConcurrentChange,
            $"the name '{pool.Name}' now refers to another pool, so nothing was changed"
        );
    }

    /// <summary>Returns the namespaces of a snapshot command. An item is null if the command omits it.</summary>
    private static NamespaceName?[] GetNamespaces(Command command) =>
        command.ActionCase switch
        {
            Command.ActionOneofCase.SnapshotCreate => [.. command.SnapshotCreate.Namespaces],
            Command.ActionOneofCase.SnapshotRemove => [command.SnapshotRemove.Namespace],
            Command.ActionOneofCase.SnapshotScheduleSet => [command.SnapshotScheduleSet.Namespace],
            Command.ActionOneofCase.SnapshotDetach => [command.SnapshotDetach.Namespace],
            _ => [],
        };
}
