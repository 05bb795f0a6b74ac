using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Commands;

/// <summary>
/// Keeps a command that was decided for one resource from reaching another that has taken its name or its ID since. It
/// runs before the command's handler and on the same map, so nothing can change between the check and the effect.
/// </summary>
internal static class IdentityGuard
{
    /// <summary>Finding a pool by its name is a linear search, so their number in one command is limited.</summary>
    private const int MaxExpectedPools = 16;

    /// <returns>The refusal, or null if everything that the command refers to is what its sender has seen.</returns>
    public static ChangeResult? Check(OsdMap map, Command command)
    {
        ChangeResult? refusal = CheckExpected(map, command);
        refusal ??= CheckPoolsOfNamespaces(map, command);
        refusal ??= CheckPoolIdOfRelease01(map, command);
        return refusal;
    }

    /// <summary>
    /// Refuses a command if a pool, OSD or client that it names is no longer the one that the sender saw: it has been
    /// removed, or replaced by a successor with the same name. Returns null if all identities match.
    /// </summary>
    private static ChangeResult? CheckExpected(OsdMap map, Command command)
    {
        if (command.Expected.Count == 0)
        {
            return null;
        }

        // Only pools are limited, because finding one by its name is a linear search.
        if (command.Expected.Count(static expected => expected.Kind == ResourceKind.Pool) > MaxExpectedPools)
        {
            return ChangeResult.Invalid($"a command can expect the identities of at most {MaxExpectedPools} pools");
        }

        foreach (ExpectedIdentity expected in command.Expected)
        {
            if (expected.Kind is not (ResourceKind.Pool or ResourceKind.Osd or ResourceKind.Entity))
            {
                return ChangeResult.Invalid("the command expects the identity of an unknown kind of resource");
            }

            string current = ResourceIdentity.Find(map, expected.Kind, expected.Name);
            if (current != expected.Identity)
            {
                return current == ResourceIdentity.None ? RefuseMissing(expected) : RefuseSuccessor(expected);
            }
        }

        return null;
    }

    /// <summary>Only pools and OSDs can be missing, because every entity name has an identity.</summary>
    private static ChangeResult RefuseMissing(ExpectedIdentity expected) =>
        expected.Kind == ResourceKind.Pool
            ? ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{expected.Name}' does not exist")
            : ChangeResult.NotFound(ErrorCode.OsdNotFound, $"{expected.Name} does not exist");

    private static ChangeResult RefuseSuccessor(ExpectedIdentity expected)
    {
        string change = expected.Kind switch
        {
            ResourceKind.Pool => $"the name '{expected.Name}' now refers to another pool",
            ResourceKind.Osd => $"the name {expected.Name} now refers to another OSD",
            _ => $"{expected.Name} has been removed or had its keys revoked in the meantime",
        };
        return ChangeResult.Refused(ErrorCode.ConcurrentChange, $"{change}, so nothing was changed");
    }

    /// <summary>
    /// A snapshot command addresses its pool by ID and identity, as a request to an OSD does. If another pool has that
    /// ID, the addressed one does not exist.
    /// </summary>
    private static ChangeResult? CheckPoolsOfNamespaces(OsdMap map, Command command)
    {
        foreach (NamespaceName? name in GetNamespaces(command))
        {
            if (name is { HasPoolIdentity: true } && name.PoolIdentity != map.GetPoolIdentity(name.Pool))
            {
                return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool {name.Pool} does not exist");
            }
        }

        return null;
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

    /// <summary>In the logs of release 0.1, two commands have their own field for the ID of their pool.</summary>
    private static ChangeResult? CheckPoolIdOfRelease01(OsdMap map, Command command)
    {
        if (command.PoolRemove is { HasExpectedId: true })
        {
            return CheckPoolId(map, command.PoolRemove.Name, command.PoolRemove.ExpectedId);
        }

        if (command.PoolSet is { HasExpectedId: true })
        {
            return CheckPoolId(map, command.PoolSet.Pool, command.PoolSet.ExpectedId);
        }

        return null;
    }

    private static ChangeResult? CheckPoolId(OsdMap map, string name, long expectedId)
    {
        // The command's handler reports a pool that does not exist.
        Pool? pool = map.FindPool(name);
        if (pool is null || pool.Id == expectedId)
        {
            return null;
        }

        return RefuseSuccessor(new ExpectedIdentity { Kind = ResourceKind.Pool, Name = name });
    }
}
