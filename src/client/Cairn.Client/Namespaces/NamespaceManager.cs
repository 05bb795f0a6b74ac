using System.Collections;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Google.Protobuf;

namespace Cairn.Client.Namespaces;

/// <summary>
/// Controls who may write to a namespace, and moves it into and out of the trash. Instances are cheap to create and thread-safe.
/// </summary>
/// <param name="endpoint">See <see cref="NamespaceWriter.Endpoint"/>.</param>
internal sealed class NamespaceManager(CairnClient client, PoolContext pool, string endpoint = "")
{
    private readonly NamespaceId _id = new(pool.PoolId, pool.Namespace);

    /// <summary>The namespace's state in this client's latest map, or null if the map has none.</summary>
    public NamespaceState? State => client.Map.Namespaces.GetValueOrDefault(_id);

    /// <summary>This client's entry among the writers in its latest map, or null if it is not a writer.</summary>
    public NamespaceWriter? OwnWriter => State?.FindWriter(Entity, client.Id);

    private string Entity => client.Config.Entity.ToString();

    /// <summary>
    /// Makes this client the only writer. Once this returns, no write from a former writer can be applied, wherever it is queued, so it is
    /// safe to call at any time. Writes that this client itself sent earlier are rejected too.
    /// </summary>
    /// <param name="observedEpoch">
    /// The epoch of the map that the caller's decision is based on, read before it checked that the volume exists.
    /// </param>
    /// <param name="share">Whether to join the current writers instead of replacing them.</param>
    /// <param name="names">The objects whose existence to check.</param>
    /// <param name="shares">Whether others may write alongside this client.</param>
    /// <returns>The epoch from which this client's writes are accepted, and which of the objects exist.</returns>
    /// <exception cref="NamespaceChangedException">Another client changed the writers first.</exception>
    public async Task<(Epoch Since, BitArray Exist)> AcquireAsync(
        Epoch observedEpoch, bool share, IReadOnlyList<string> names, CancellationToken cancellationToken, bool shares = false)
    {
        Command command = TakeoverProtocol.CreateAcquireCommand(
            _id, observedEpoch, Entity, client.Id, client.HostName, share, endpoint, shares);
        Epoch since = await SubmitChangeAsync(command, cancellationToken).NoContext();
        return (since, await pool.FindObjectsAsync(names, cancellationToken).NoContext());
    }

    /// <summary>Releases write access. Call this after all writes have completed. It is never required for safety.</summary>
    /// <param name="mayReconnect">
    /// Whether clients of this server may reconnect, and must then learn whether others have written since.
    /// </param>
    public Task ReleaseAsync(CancellationToken cancellationToken, bool mayReconnect = false) =>
        RemoveWriterAsync(Entity, client.Id, mayReconnect ? "" : endpoint, isForced: false, cancellationToken);

    /// <summary>Records, after write access was lost, that none of this server's clients will reconnect.</summary>
    public Task ClearPreviousServerAsync(CancellationToken cancellationToken) =>
        RemoveWriterAsync("", 0, endpoint, isForced: false, cancellationToken);

    /// <summary>Fences a writer, which may belong to any client.</summary>
    public Task FenceAsync(string entity, ulong incarnation, CancellationToken cancellationToken) =>
        RemoveWriterAsync(entity, incarnation, leftEndpoint: "", isForced: true, cancellationToken);

    /// <summary>
    /// Fences all writers. If there are none, clears the record of previous servers instead, so that their clients can reconnect and
    /// continue writing. Only the caller can judge whether those clients are aware of what was written in the meantime.
    /// </summary>
    public async Task FenceAllAsync(CancellationToken cancellationToken)
    {
        if (State is not { } state)
        {
            return;
        }

        foreach (NamespaceWriter writer in state.Writers)
        {
            await FenceAsync(writer.Entity, writer.Incarnation, cancellationToken).NoContext();
        }

        foreach (PreviousServer previous in state.Writers.IsEmpty ? state.PreviousServers : [])
        {
            await RemoveWriterAsync("", 0, previous.Name, isForced: false, cancellationToken).NoContext();
        }
    }

    /// <summary>
    /// Completes when this client loses write access, or reacquires it, in which case others may have written in between.
    /// </summary>
    /// <param name="since">The epoch since which this client has been a writer.</param>
    public async Task WaitForLockLossAsync(Epoch since, CancellationToken cancellationToken)
    {
        for (OsdMap map = client.Map; map.Namespaces.GetValueOrDefault(_id)?.FindWriter(Entity, client.Id)?.Since == since;)
        {
            map = await client.WaitForMapAsync(map.Epoch.Next, cancellationToken).NoContext();
        }
    }

    /// <summary>
    /// Moves the namespace to the trash. No client can write to it from then on, and the OSDs remove its objects when the retention period
    /// expires.
    /// </summary>
    /// <param name="observedEpoch">The same as for <see cref="AcquireAsync"/>.</param>
    /// <param name="keep">How long it can still be restored, by the cluster's clock. Zero means not at all.</param>
    /// <param name="label">A display name.</param>
    /// <param name="note">Up to 1 KiB of data for the client that restores it.</param>
    /// <exception cref="NamespaceChangedException">Another client acquired the namespace in the meantime.</exception>
    public Task MoveToTrashAsync(
        Epoch observedEpoch, TimeSpan keep, string label, ReadOnlyMemory<byte> note, CancellationToken cancellationToken) =>
            SubmitChangeAsync(
        new Command
        {
            NamespaceTrash = new NamespaceTrash
            {
                Pool = _id.Pool,
                Namespace = _id.Name,
                SeenEpoch = observedEpoch.Value,
                KeepMs = (ulong)keep.TotalMilliseconds,
                Label = label,
                RestoreData = ByteString.CopyFrom(note.Span),
            },
        },
        cancellationToken);

    /// <summary>Restores the namespace from the trash.</summary>
    /// <exception cref="CommandRefusedException">The namespace is not in the trash, or its objects are being removed.</exception>
    public Task RestoreAsync(CancellationToken cancellationToken) => SubmitChangeAsync(
        new Command { NamespaceRestore = new NamespaceRestore { Pool = _id.Pool, Namespace = _id.Name } }, cancellationToken);

    /// <summary>Starts removing the objects of a namespace in the trash immediately.</summary>
    public Task PurgeAsync(CancellationToken cancellationToken) =>
        MoveToTrashAsync(client.Map.Epoch, TimeSpan.Zero, "", default, cancellationToken);

    private Task RemoveWriterAsync(
        string entity, ulong incarnation, string leftEndpoint, bool isForced, CancellationToken cancellationToken) => SubmitChangeAsync(
        new Command
        {
            NamespaceRelease = new NamespaceRelease
            {
                Pool = _id.Pool,
                Namespace = _id.Name,
                Entity = entity,
                Incarnation = incarnation,
                LeftEndpoint = leftEndpoint,
                IsForced = isForced,
            },
        },
        cancellationToken);

    /// <returns>The epoch in which the change takes effect.</returns>
    /// <exception cref="CairnException">
    /// No response arrived in time (<see cref="CairnStatus.Unreachable"/>). The change may still be applied.
    /// </exception>
    private async Task<Epoch> SubmitChangeAsync(Command command, CancellationToken cancellationToken)
    {
        CommandResult result =
            await CairnClient.AwaitMonitorCallAsync(client.Monitors.SubmitCommandAsync(command, cancellationToken)).NoContext();
        await client.WaitForMapAsync(new Epoch(result.Epoch), cancellationToken).NoContext(); // A retry needs this map, too.
        if (result.Status != CommandStatus.Ok)
        {
            throw result.Status == CommandStatus.Exists
                ? new NamespaceChangedException(result.Message)
                : new CommandRefusedException(result);
        }

        return new Epoch(result.Epoch);
    }
}
