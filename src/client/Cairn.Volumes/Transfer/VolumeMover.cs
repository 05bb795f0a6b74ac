using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;

namespace Cairn.Volumes.Transfer;

/// <summary>
/// Moves a volume like the live migration of a virtual machine's memory. Each round copies what changed during the
/// previous one. Once a round is short, the volume is paused for a last one, and the monitors replace it by the copy.
/// </summary>
/// <param name="pacer">The handle that restrains the clients of the source.</param>
internal sealed class VolumeMover(
    VolumePool pool,
    VolumeInfo source,
    VolumePool into,
    OpenHandle pacer,
    Volume copy,
    VolumeMoveOptions options,
    CancellationToken token
)
{
    /// <summary>After a round this short, another would hardly shorten the pause.</summary>
    private static readonly TimeSpan ShortRound = TimeSpan.FromMilliseconds(500);

    /// <summary>The longest round after which a pause is attempted.</summary>
    private static readonly TimeSpan LongRound = TimeSpan.FromSeconds(3);

    /// <summary>Less than clients wait to open a busy volume, and far less than the I/O timeouts of guests.</summary>
    private static readonly TimeSpan MaxPause = TimeSpan.FromSeconds(8);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(3);

    private readonly TimeProvider _time = pool.Catalog.Time;
    private readonly VolumeCopier _copier = new(options.Progress);
    private VolumeMovePace _pace = new();
    private string _notice = "";
    private bool _wasBlocked;

    /// <summary>The snapshot that the copy equals. It is open, so that it cannot be removed.</summary>
    private Volume? _copied;

    public static async Task<VolumeInfo> MoveAsync(
        VolumePool pool,
        VolumeReference volume,
        VolumePool into,
        VolumeMoveOptions options,
        CancellationToken token
    )
    {
        VolumeInfo source = await pool.GetAsync(volume, token).NoContext();
        VolumeCommand pace = new() { Volumes = { pool.GetTarget(source), into.GetTarget(default) }, MovePace = new() };
        OpenHandle pacer = (await pool.Catalog.OpenAsync(pace, token).NoContext()).Handle;
        (VolumeMover? mover, RunningJob? job, VolumeInfo? moved) = (null, null, null);
        try
        {
            VolumeCommand begin = new()
            {
                Volumes = { pool.GetTarget(source) },
                MoveBegin = new(),
                Force = options.Force,
            };
            job = await into.BeginJobAsync(options.NewName ?? source.Name, begin, token).NoContext();
            mover = new VolumeMover(pool, source, into, pacer, job.Volume, options, token);
            return moved = await mover.RunAsync().NoContext();
        }
        finally
        {
            await pacer.CloseAsync().NoContext();
            await (mover?._copied?.DisposeAsync() ?? default).NoContext();
            await (job?.DisposeAsync() ?? default).NoContext();
            await (
                job is null || moved is not null ? Task.CompletedTask : RemoveCopyAsync(into, job.Volume.Info)
            ).NoContext(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>
    /// The copy is found by name. If the commit was applied without a reply, it has kept its ID but changed its name.
    /// </summary>
    private static Task RemoveCopyAsync(VolumePool into, VolumeInfo copy) =>
        copy.Operation == VolumeOperation.Import ? into.RemoveAsync(copy.Name) : Task.CompletedTask;

    /// <summary>Whether the move can continue once a client has finished, or an administrator has acted.</summary>
    private static bool IsObstacle(VolumeException error) =>
        error.Reason
            is ErrorCode.VolumeInUse
                or ErrorCode.VolumeHasClones
                or ErrorCode.VolumeIncomplete
                or ErrorCode.VolumeRestoring
                or ErrorCode.ConcurrentChange
                or ErrorCode.VolumeExists
                or ErrorCode.QuotaExceeded;

    private async Task<VolumeInfo> RunAsync()
    {
        for (TimeSpan previous = TimeSpan.MaxValue, quotaDelay = options.QuotaDelay; ; )
        {
            try
            {
                (long extents, long bytes, TimeSpan took) = await CatchUpAsync().NoContext();
                bool isConverging = took < previous * 0.7 || _wasBlocked;
                (previous, _wasBlocked) = (took, false);
                if (quotaDelay > TimeSpan.Zero)
                {
                    await Task.Delay(quotaDelay, _time, token).NoContext();
                    (previous, quotaDelay) = (TimeSpan.MaxValue, TimeSpan.Zero);
                    continue;
                }

                if (
                    (took < ShortRound || (took < LongRound && !isConverging))
                    && await TrySwitchAsync().NoContext() is { } moved
                )
                {
                    return moved;
                }

                double seconds = took.TotalSeconds;
                await (
                    isConverging || took < ShortRound
                        ? Task.CompletedTask
                        : SlowDownAsync(extents / seconds, bytes / seconds)
                ).NoContext();
            }
            catch (VolumeException e) when (IsObstacle(e))
            {
                Notify($"waiting: {e.Message}");
                await SetPaceAsync(_pace = new()).NoContext();
                await Task.Delay(RetryDelay, _time, token).NoContext();
            }
        }
    }

    /// <summary>Copies the snapshots that are new, and then the present content.</summary>
    /// <returns>The size and the duration of that last step.</returns>
    private async Task<(long Extents, long Bytes, TimeSpan Took)> CatchUpAsync()
    {
        Volume now = await pool.Snapshots.OpenTemporaryAsync(source, token).NoContext();
        try
        {
            VolumeDescription state = await pool.Snapshots.DescribeAsync(source, token).NoContext();
            bool IsPending(ulong id) => (long)id > (_copied?.Info.SnapshotId ?? 0) && (long)id < now.Info.SnapshotId;

            // A temporary snapshot may yet become permanent, and snapshots can only be copied in order.
            if (state.Handles.FirstOrDefault(h => h.OwnsSnapshot && IsPending(h.Snapshot)) is { } user)
            {
                throw new VolumeException(
                    ErrorCode.VolumeInUse,
                    $"{user.Client.Process} on {user.Client.Host} has a temporary snapshot"
                );
            }

            foreach (ulong id in state.Snapshots.Select(static s => s.Id).Where(IsPending))
            {
                if (await TryOpenAsync(id).NoContext() is { } snapshot)
                {
                    await CopyAsync(snapshot).NoContext();
                    await SendStepAsync(new() { Snapshot = id }).NoContext();
                }
            }
        }
        catch
        {
            await now.DisposeAsync().NoContext();
            throw;
        }

        long started = _time.GetTimestamp();
        (long extents, long bytes) = await CopyAsync(now).NoContext();
        return (extents, bytes, _time.GetElapsedTime(started));
    }

    private async Task<Volume?> TryOpenAsync(ulong snapshot)
    {
        try
        {
            return await pool.Snapshots.OpenAsync(source, $"{snapshot}", token).NoContext();
        }
        catch (VolumeNotFoundException)
        {
            return null;
        }
    }

    /// <param name="snapshot">The snapshot, which this method takes ownership of.</param>
    private async Task<(long Extents, long Bytes)> CopyAsync(Volume snapshot)
    {
        (Volume? previous, _copied) = (_copied, snapshot);
        try
        {
            if (snapshot.Size > copy.Size)
            {
                await SendStepAsync(new() { Size = (ulong)snapshot.Size }).NoContext();
                await copy.RefreshAsync(token).NoContext();
            }

            Task<(long, long)> copying = _copier.CopyAsync(snapshot, previous?.Info.SnapshotId, copy, token);
            while (
                await Task.WhenAny(copying, Task.Delay(RetryDelay, _time, CancellationToken.None)).NoContext()
                != copying
            )
            {
                if ((copy.WaitReason ?? snapshot.WaitReason) is { } reason)
                {
                    _wasBlocked = true;
                    Notify($"waiting: {reason}");
                }
            }

            return await copying.NoContext();
        }
        catch (VolumeException e) when (IsObstacle(e))
        {
            // The copy equals no snapshot now, so the move cannot continue.
            throw new VolumeException(ErrorCode.Refused, e.Message, e);
        }
        finally
        {
            await (previous?.DisposeAsync() ?? default).NoContext();
        }
    }

    /// <returns>Null if the last round took too long. The volume has then been resumed.</returns>
    private async Task<VolumeInfo?> TrySwitchAsync()
    {
        VolumeReply paused = await SetPaceAsync(new(_pace) { Paused = true }).NoContext();
        Task copying = CopyLastChangesAsync();
        await copying
            .WaitAsync(MaxPause, _time, CancellationToken.None)
            .NoContext(ConfigureAwaitOptions.SuppressThrowing);
        if (!copying.IsCompleted)
        {
            Notify(
                "the last changes took too long to copy, so the volume has been resumed; if this continues, run 'cairn health'"
            );
            await Task.WhenAll(SetPaceAsync(_pace), copying).NoContext();
            return null;
        }

        await copying.NoContext();
        VolumeCommand commit = copy.Handle!.CreateCommand();
        commit.Volumes.Add(pool.GetTarget(source));
        commit.MoveCommit = new VolumeMoveCommit { LockEpoch = (uint)copy.ExclusiveLock.AcquiredEpoch };
        return into.ToInfo(await pool.Catalog.SendAsync(commit, token).NoContext());

        async Task CopyLastChangesAsync()
        {
            await pool.WaitForFenceAsync(paused, Timeout.InfiniteTimeSpan, token).NoContext();
            await CatchUpAsync().NoContext();
        }
    }

    /// <summary>
    /// Limits the clients to half the rate of the copy, and halves that each time, but never stops them.
    /// </summary>
    private Task<VolumeReply> SlowDownAsync(double extentsPerSecond, double bytesPerSecond)
    {
        static ulong Halve(ulong limit, double rate, ulong min) =>
            Math.Max(min, Math.Min(limit > 0 ? limit : long.MaxValue, (ulong)rate) / 2);
        Notify("the volume is changing as fast as it can be copied, so its clients are being slowed down");
        return SetPaceAsync(
            _pace = new()
            {
                OperationsPerSecond = Halve(_pace.OperationsPerSecond, extentsPerSecond, min: 50),
                BytesPerSecond = Halve(_pace.BytesPerSecond, bytesPerSecond, min: 1 << 20),
            }
        );
    }

    private Task<VolumeReply> SetPaceAsync(VolumeMovePace pace) =>
        pool.SendAsync(
            source,
            new()
            {
                Volumes = { into.GetTarget(options.NewName ?? source.Name) },
                Handle = pacer.Number,
                MovePace = pace,
            },
            token
        );

    private Task<VolumeReply> SendStepAsync(VolumeMoveStep step) =>
        into.SendAsync(copy.Info, new() { MoveStep = step }, token);

    private void Notify(string notice)
    {
        if (notice != _notice)
        {
            options.Notices?.Report(notice);
            _notice = notice;
        }
    }
}
