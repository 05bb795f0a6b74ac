using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Rescue;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Secrets;
using Google.Protobuf;

namespace Cairn.Monitor.Service;

/// <summary>Serves backups of the monitors' state.</summary>
internal sealed class BackupRpcHandler(RaftNode node, StateFeed feed, TimeProvider time)
{
    /// <summary>Creates a backup that includes everything that was acknowledged before the call.</summary>
    public async Task<BackupReply> BackupAsync(RpcCaller caller, CancellationToken cancellationToken)
    {
        await node.ConfirmLeadershipAsync(cancellationToken);
        MonitorState state = feed.State;
        if (state.Map is null)
        {
            throw new NotRaftLeaderException("the cluster has no map yet");
        }

        BackupReply reply = new() { Epoch = state.Epoch.Value };
        SecretStore secrets = state.Secrets;
        foreach (ServiceKeyOwner owner in ServiceKeyOwner.All)
        {
            if (secrets.FindServiceKey(owner) is not null && !CanIncludeKey(owner, state.Map, caller))
            {
                secrets = secrets.Without(owner.Name);
                reply.OmittedServiceKeys.Add(owner.Name);
            }
        }

        byte[] file = BackupFile.Encode(state with { Secrets = secrets }, time.GetUtcNow());
        reply.File = UnsafeByteOperations.UnsafeWrap(file);
        return reply;
    }

    /// <summary>Whether a service's key would be sealed in the backup, or the caller may read it anyway.</summary>
    private static bool CanIncludeKey(ServiceKeyOwner owner, OsdMap map, RpcCaller caller) =>
        BackupFile.SealsSecrets(map) || SecretRpcHandler.GetServiceKeyDenial(caller, map, owner) is null;
}
