using Cairn.Client;

namespace Cairn.Volumes.Directory;

/// <summary>
/// Keeps the open volumes of a pool up to date with its directory: sizes, names and limits. One small read per second serves all of them.
/// </summary>
internal sealed class OpenVolumeTracker(VolumeDirectory directory, TimeProvider time)
{
    private const int BatchSize = 1000;

    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private readonly Lock _lock = new();
    private readonly List<Volume> _volumes = [];
    private CancellationTokenSource? _watchCancellation;

    public void Add(Volume volume)
    {
        lock (_lock)
        {
            _volumes.Add(volume);
            if (_watchCancellation is null)
            {
                _watchCancellation = new CancellationTokenSource();
                _ = PollAsync(_watchCancellation.Token);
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
                (last, _watchCancellation) = (_watchCancellation, null);
            }
        }

        last?.Cancel();
    }

    /// <summary>Rereads the records of all open volumes and applies any changes.</summary>
    public async Task RefreshAsync(CancellationToken cancellationToken)
    {
        Volume[] volumes;
        lock (_lock)
        {
            volumes = [.. _volumes];
        }

        foreach (Volume[] batch in volumes.Chunk(BatchSize))
        {
            IReadOnlyDictionary<string, StoredVolume> stored = await directory.ReadAsync(
                batch.Select(static v => v.Info.Id).Distinct(), cancellationToken).NoContext();
            foreach (Volume volume in batch)
            {
                if (stored.TryGetValue(volume.Info.Id, out StoredVolume? current)
                    && current.ToInfo(directory.Pool.PoolName) is var info && info != volume.Info)
                {
                    volume.Update(info);
                }
            }
        }
    }

    private async Task PollAsync(CancellationToken cancellationToken)
    {
        using PeriodicTimer timer = new(Interval, time);
        try
        {
            while (await timer.WaitForNextTickAsync(cancellationToken).NoContext())
            {
                try
                {
                    await RefreshAsync(cancellationToken).NoContext();
                }
                catch (CairnException)
                {
                    // The directory is currently unreadable; keep the last known state.
                }
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // No volume is open any more, or the client was disposed.
        }
    }
}
