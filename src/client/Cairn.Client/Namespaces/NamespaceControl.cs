using System.Collections;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Google.Protobuf;

namespace Cairn.Client.Namespaces;

/// <summary>Controls who may write a namespace, and moves it into and out of the trash. It is cheap to create, and thread-safe.</summary>
/// <param name="place">See <see cref="NamespaceWriter.Place"/>.</param>
internal sealed class NamespaceControl(CairnClient client, PoolContext pool, string place = "")
{
    private readonly NamespaceId _id = new(pool.PoolId, pool.Namespace);

    /// <summary>The namespace's state in this client's newest map, or null if the map has none.</summary>
    public NamespaceState? State => client.Map.Namespaces.GetValueOrDefault(_id);

    /// <summary>This client's entry among the writers in its newest map, or null if it is not a writer.</summary>
    public NamespaceWriter? Own => State?.FindWriter(Entity, client.Id);

    private string Entity => client.Config.Entity.ToString();

    /// <summary>
    /// Makes this client the only writer. Once this returns, no write of a former writer can be applied, wherever it may be waiting. So it
    /// is safe to call at any time. Writes that this client itself sent earlier are refused from then on, too.
    /// </summary>
    /// <param name="seen">
    /// The epoch of the map that the caller's decision is based on, read before it checked that the volume exists.
    /// </param>
    /// <param name="share">Join the current writers instead of replacing them.</param>
    /// <param name="names">Objects to look for.</param>
    /// <param name="shares">Whether others may write alongside this client.</param>
    /// <returns>The epoch from which this client's writes count, and which of the objects exist.</returns>
    /// <exception cref="NamespaceChangedException">Somebody else changed the writers first.</exception>
    public async Task<(Epoch Since, BitArray Exist)> TakeAsync(
        Epoch seen, bool share, IReadOnlyList<string> names, CancellationToken cancellationToken, bool shares = false)
    {
        Command take = TakeOver.Ask(_id, seen, Entity, client.Id, Environment.MachineName, share, place, shares);
        Epoch since = await ChangeAsync(take, cancellationToken).ConfigureAwait(false);
        return (since, await pool.FindObjectsAsync(names, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Gives up the right to write. Call it when all writes are answered. It is never needed for safety.</summary>
    /// <param name="mayReturn">
    /// Clients that were served from this place may come back, and must then learn whether others have written since.
    /// </param>
    public Task ReleaseAsync(CancellationToken cancellationToken, bool mayReturn = false) =>
        EndAsync(Entity, client.Id, mayReturn ? "" : place, isForced: false, cancellationToken);

    /// <summary>Records, after the namespace was lost, that none of the clients served from this place will come back.</summary>
    public Task LeaveAsync(CancellationToken cancellationToken) => EndAsync("", 0, place, isForced: false, cancellationToken);

    /// <summary>Fences off a writer, whoever it is.</summary>
    public Task FenceOffAsync(string entity, ulong incarnation, CancellationToken cancellationToken) =>
        EndAsync(entity, incarnation, leftPlace: "", isForced: true, cancellationToken);

    /// <summary>
    /// Fences off all writers. If there are none, it forgets the places of former writers instead, so that their clients may come back and
    /// continue to write. Only the caller can tell whether those clients know what was written meanwhile.
    /// </summary>
    public async Task FenceOffAllAsync(CancellationToken cancellationToken)
    {
        if (State is not { } state)
        {
            return;
        }

        foreach (NamespaceWriter writer in state.Writers)
        {
            await FenceOffAsync(writer.Entity, writer.Incarnation, cancellationToken).ConfigureAwait(false);
        }

        foreach (FormerPlace left in state.Writers.IsEmpty ? state.Former : [])
        {
            await EndAsync("", 0, left.Name, isForced: false, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Completes when this client may no longer write, or has taken the namespace anew, so that others may have written in between.
    /// </summary>
    /// <param name="since">The epoch since which this client has been a writer.</param>
    public async Task WaitUntilLostAsync(Epoch since, CancellationToken cancellationToken)
    {
        for (OsdMap map = client.Map; map.Namespaces.GetValueOrDefault(_id)?.FindWriter(Entity, client.Id)?.Since == since;)
        {
            map = await client.WaitForMapAsync(map.Epoch.Next, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Moves the namespace to the trash. Nobody can write it from then on, and the OSDs remove its objects when its time is over.
    /// </summary>
    /// <param name="seen">As for <see cref="TakeAsync"/>.</param>
    /// <param name="keep">How long it can still be restored, by the cluster's clock. Zero means not at all.</param>
    /// <param name="label">A name to show to people.</param>
    /// <param name="note">Up to 1 KiB of data for whoever restores it.</param>
    /// <exception cref="NamespaceChangedException">Somebody took it meanwhile.</exception>
    public Task TrashAsync(
        Epoch seen, TimeSpan keep, string label, ReadOnlyMemory<byte> note, CancellationToken cancellationToken) => ChangeAsync(
        new Command
        {
            NamespaceTrash = new NamespaceTrash
            {
                Pool = _id.Pool,
                Namespace = _id.Name,
                Seen = seen.Value,
                KeepMs = (ulong)keep.TotalMilliseconds,
                Label = label,
                Note = ByteString.CopyFrom(note.Span),
            },
        },
        cancellationToken);

    /// <summary>Takes it out of the trash.</summary>
    /// <exception cref="CommandRefusedException">The namespace is not in the trash, or its objects are being removed.</exception>
    public Task RestoreAsync(CancellationToken cancellationToken) => ChangeAsync(
        new Command { NamespaceRestore = new NamespaceRestore { Pool = _id.Pool, Namespace = _id.Name } }, cancellationToken);

    /// <summary>Has the objects of a namespace in the trash removed now.</summary>
    public Task PurgeAsync(CancellationToken cancellationToken) =>
        TrashAsync(client.Map.Epoch, TimeSpan.Zero, "", default, cancellationToken);

    private Task EndAsync(
        string entity, ulong incarnation, string leftPlace, bool isForced, CancellationToken cancellationToken) => ChangeAsync(
        new Command
        {
            NamespaceRelease = new NamespaceRelease
            {
                Pool = _id.Pool,
                Namespace = _id.Name,
                Entity = entity,
                Incarnation = incarnation,
                LeftPlace = leftPlace,
                IsForced = isForced,
            },
        },
        cancellationToken);

    /// <returns>The epoch from which the change is in force.</returns>
    /// <exception cref="CairnException"><see cref="CairnStatus.Unreachable"/>: no answer in time. It may be done all the same.</exception>
    private async Task<Epoch> ChangeAsync(Command command, CancellationToken cancellationToken)
    {
        CommandResult result = await CairnClient.AskAsync(client.Monitors.SubmitAsync(command, cancellationToken)).ConfigureAwait(false);
        await client.WaitForMapAsync(new Epoch(result.Epoch), cancellationToken).ConfigureAwait(false); // A retry needs this map, too.
        if (result.Status != CommandStatus.Ok)
        {
            throw result.Status == CommandStatus.Exists
                ? new NamespaceChangedException(result.Message)
                : new CommandRefusedException(result);
        }

        return new Epoch(result.Epoch);
    }
}
