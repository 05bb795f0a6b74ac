using Cairn.Maps.Namespaces;
using Cairn.Volumes;
using Cairn.Volumes.Writing;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Decides which clients may write. Opening a volume does not take it. A new client's first write does. But a client that comes back after
/// it hung, or lost this server for a while, must not take the volume back from a newer writer: its view of the volume is stale.
/// </summary>
/// <param name="place">Where clients find this server, and the one before it: see <see cref="NamespaceWriter.Place"/>.</param>
internal sealed class Comebacks(string place, LocalWriters writers)
{
    private readonly Lock _lock = new();
    private readonly HashSet<VolumeClient> _clients = [];

    /// <summary>
    /// The processes that had a volume when it was lost, and whose connection has since ended without a clean disconnect. Each is
    /// identified by the volume's id and its own start time.
    /// </summary>
    private readonly HashSet<(string Volume, TimeSpan Start)> _outdated = [];

    /// <summary>Registers a client of a volume. Pass the result to <see cref="Leave"/> when it is done.</summary>
    /// <param name="findStart">When the client's process began; null: nobody knows.</param>
    public VolumeClient Enter(Volume volume, Func<TimeSpan?> findStart)
    {
        VolumeClient client = new(volume, findStart);
        lock (_lock)
        {
            _clients.Add(client);
        }

        return client;
    }

    /// <summary>Takes the volume for a client. Await this before the client's first change.</summary>
    /// <exception cref="VolumeTakenException">The client may not write.</exception>
    public async Task AdmitAsync(VolumeClient client)
    {
        if (!writers.TryAddClient(client))
        {
            throw new VolumeTakenException(
                $"{client.Volume.Info} is a disk of this host: 'cairn volume detach' ends that", code: ErrorCode.VolumeAttached);
        }

        await client.Volume.TakeAsync(state => Objection(client, state)).ConfigureAwait(false);
    }

    /// <param name="hasTakenLeave">The client disconnected cleanly, so if it comes back, it opens the volume afresh.</param>
    public void Leave(VolumeClient client, bool hasTakenLeave)
    {
        writers.RemoveClient(client);
        string volume = client.Volume.Info.Id;
        bool isOutdated = client.Volume.Lost.IsCompleted;
        // Nearly always there is nothing to remember or to forget, and no need to know the process.
        TimeSpan? start = isOutdated || FindOutdated(volume).Length > 0 ? client.Start : null;
        lock (_lock)
        {
            _clients.Remove(client);
            if (start is { } known && hasTakenLeave)
            {
                _outdated.Remove((volume, known));
            }
            else if (start is { } process && isOutdated)
            {
                _outdated.Add((volume, process));
            }
        }
    }

    private string? Objection(VolumeClient client, NamespaceState state)
    {
        Volume volume = client.Volume;
        bool isTaken = state.IsTakenFrom(place);
        if (isTaken && state.Writers.Any(w => !w.IsAt(place) && !(w.Shares && volume.IsShared)))
        {
            return $"the volume was taken over by {ClusterWriters.Describe(state.Writers)}: 'cairn volume release' takes it from there";
        }

        TimeSpan[] outdated = FindOutdated(volume.Info.Id);
        if (outdated.Length > 0 && client.Start is { } start && outdated.Contains(start))
        {
            return "others have written the volume since this client opened it: start it anew";
        }

        // A client that is older than this server may have had the volume from the previous server.
        return isTaken && !(client.Start > ClientProcess.OwnStart)
            ? "others have written the volume since, and nobody can tell whether this client knows: "
                + "start it anew, and if that does not help, 'cairn volume release' lets it in"
            : null;
    }

    /// <summary>The start times of the processes that had this volume when it was lost, and have not disconnected cleanly.</summary>
    private TimeSpan[] FindOutdated(string volume)
    {
        VolumeClient[] connected;
        TimeSpan[] gone;
        lock (_lock)
        {
            connected = [.. _clients.Where(c => c.Volume.Info.Id == volume && c.Volume.Lost.IsCompleted)];
            gone = [.. _outdated.Where(o => o.Volume == volume).Select(static o => o.Start)];
        }

        return [.. gone, .. connected.Select(static c => c.Start).OfType<TimeSpan>()];
    }
}
