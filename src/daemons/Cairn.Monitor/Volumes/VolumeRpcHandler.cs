using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Messaging;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Volumes;

/// <summary>
/// Handles volume commands on the leader, and serializes the calls to its <see cref="VolumeService"/>.
/// </summary>
internal sealed class VolumeRpcHandler(
    RaftNode node,
    Proposer proposer,
    StateFeed feed,
    VolumeDirectoryTask directories,
    TimeProvider time
)
{
    private readonly Lock _gate = new();
    private readonly VolumeService _service = new();

    public IReadOnlyList<(VolumeKey Volume, string Reason)> BlockedVolumes =>
        WithService(static service => service.GetBlockedVolumes());

    public IReadOnlyList<string> CatalogProblems => directories.GetProblems();

    public IReadOnlyList<VolumeLoadReport> GetLoads(MonitorState state) =>
        WithService(service => service.GetLoads(state, time.GetMonotonicMs()));

    /// <summary>Answers a query from the current state, or proposes any other volume command.</summary>
    public async Task<CommandResult> SubmitAsync(Command envelope, Sender sender, CancellationToken cancellationToken)
    {
        VolumeCommand command = envelope.Volume;
        bool isQuery = VolumeService.IsQuery(command);

        // An entry that evicts a client records when its lease ends, so no later heartbeat may renew that lease.
        if (command.Heartbeat is not null)
        {
            await proposer.EntryInFlight.WaitAsync(cancellationToken);
        }

        // Every query needs a current state. A deposed leader would otherwise extend the lease of an evicted client.
        // So does a command whose client's map is unknown here, because this monitor may only be behind.
        if (command.Heartbeat is { Confirm: false })
        {
            await node.ConfirmLeadershipSoonAsync(cancellationToken);
        }
        else if (isQuery || VolumeService.CheckHistory(feed.State, command) is not null)
        {
            await node.ConfirmLeadershipAsync(cancellationToken);
        }

        CommandResult? historyRefusal = VolumeService.CheckHistory(feed.State, command);
        if (historyRefusal is not null)
        {
            return historyRefusal;
        }

        if (isQuery)
        {
            return WithService(service => service.Answer(feed.State, sender.Entity, command, time.GetMonotonicMs()));
        }

        return await CommitAsync(envelope, sender, cancellationToken);
    }

    /// <summary>Commits a command that changes volumes, and returns its result.</summary>
    private async Task<CommandResult> CommitAsync(Command envelope, Sender sender, CancellationToken cancellationToken)
    {
        VolumeCommand command = envelope.Volume;
        Change change = new() { Command = envelope, Sender = sender };
        ChangeResult? result = feed.State.Sessions.FindReply(sender.Entity, envelope.Session);
        result ??= await proposer.ProposeAsync(change, cancellationToken);

        // The result is completed with the descriptions of its volumes, which the log does not store.
        CommandResult reply = VolumeService.Complete(feed.State, sender.Entity, command, result.ToWire());

        // Most commands are acknowledged only after a short wait for the backup of the catalog in the pool. Opening,
        // locking and closing skip that wait. A snapshot waits when it is committed, but not when it is created.
        bool waitsForBackup = command is { Open: null, Acquire: null, Close: null, SnapshotCreate: null };
        if (result.Status == CommandStatus.Ok && waitsForBackup)
        {
            await directories.WaitUntilSavedAsync(command.Volumes.Select(static v => v.Pool), cancellationToken);
        }

        return reply;
    }

    /// <inheritdoc cref="VolumeService.RecordRejectedHeartbeat"/>
    public void RecordRejectedHeartbeat(string entity, VolumeCommand command, string reason)
    {
        lock (_gate)
        {
            _service.RecordRejectedHeartbeat(feed.State, entity, command, reason, time.GetMonotonicMs());
        }
    }

    /// <summary>
    /// Returns the changes that are due, and starts loading or saving the volume directories that need it.
    /// </summary>
    public IReadOnlyList<Change> Evaluate(MonitorState state)
    {
        directories.Wake();
        return WithService(service => service.Evaluate(state, time.GetMonotonicMs()));
    }

    private T WithService<T>(Func<VolumeService, T> use)
    {
        lock (_gate)
        {
            return use(_service);
        }
    }
}
