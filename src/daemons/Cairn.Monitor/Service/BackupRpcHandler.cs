using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Rescue;
using Cairn.Monitor.State;
using Google.Protobuf;

namespace Cairn.Monitor.Service;

/// <summary>Serves backups of the monitors' state.</summary>
internal sealed class BackupRpcHandler(RaftNode node, StateFeed feed, TimeProvider time)
{
    /// <summary>Creates a backup that includes everything that was acknowledged before the call.</summary>
    public async Task<BackupReply> BackupAsync(CancellationToken cancellationToken)
    {
        await node.ConfirmLeadershipAsync(cancellationToken);
        MonitorState state = feed.State;
        if (state.Map is null)
        {
            throw new NotRaftLeaderException("the cluster has no map yet");
        }

        byte[] file = BackupFile.Encode(state, time.GetUtcNow());
        return new BackupReply { Epoch = state.Epoch.Value, File = UnsafeByteOperations.UnsafeWrap(file) };
    }
}
