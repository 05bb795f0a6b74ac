using Cairn.Client;

namespace Cairn.Volumes.Directory;

/// <summary>
/// Keeps the open volumes of a pool up to date with its directory: sizes, names and limits. One small read per second serves all of them.
/// </summary>
internal sealed class OpenVolumes(VolumeDirectory directory, TimeProvider time)
{
    private const int IdsAtATime = 1000;

    private static readonly TimeSpan s_interval = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly List<Volume> _volumes = [];
    private CancellationTokenSource? _watching;

    public void Add(Volume volume)
    {
        lock (_lock)
        {
            _volumes.Add(volume);
            if (_watching is null)
            {
                _watching = new CancellationTokenSource();
                _ = WatchAsync(_watching.Token);
            }
        }
    }

    public void Remove(Volume volume)
    {
        CancellationTokenSource? last = null;
        lock (_lock)
        {
            _volumes.Remove(volume);
            if (_volumes.Count == 0)
            {
                (last, _watching) = (_watching, null);
            }
        }

        last?.Cancel();
    }

    /// <summary>Rereads the records of all open volumes, and passes on the changes.</summary>
    public async Task UpdateAsync(CancellationToken cancellationToken)
    {
        Volume[] volumes;
        lock (_lock)
        {
            volumes = [.. _volumes];
        }

        foreach (Volume[] some in volumes.Chunk(IdsAtATime))
        {
            IReadOnlyDictionary<string, StoredVolume> stored = await directory.ReadAsync(
                some.Select(static v => v.Info.Id).Distinct(), cancellationToken).ConfigureAwait(false);
            foreach (Volume volume in some)
            {
                if (stored.TryGetValue(volume.Info.Id, out StoredVolume? now)
                    && now.ToInfo(directory.Pool.PoolName) is var info && info != volume.Info)
                {
                    volume.Update(info);
                }
            }
        }
    }

    private async Task WatchAsync(CancellationToken cancellationToken)
    {
        using PeriodicTimer timer = new(s_interval, time);
        try
        {
            while (await timer.WaitForNextTickAsync(cancellationToken).ConfigureAwait(false))
            {
                try
                {
                    await UpdateAsync(cancellationToken).ConfigureAwait(false);
                }
                catch (CairnException)
                {
                    // The directory can't be read now: what was known before still holds.
                }
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // No volume is open any more, or the client was disposed.
        }
    }
}
