using System.Globalization;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Operations;

namespace Cairn.Volumes.Transfer;

/// <summary>
/// Moves a volume like the live migration of a virtual machine's memory. Each round copies what changed during the
/// previous one. Once a round is short, the volume is paused for a last one, and the monitors replace it by the copy.
/// </summary>
/// <remarks>
/// The source remains the volume until a single command commits the move. The pause and the rate limits belong to the
/// pacer's handle, so they end with that handle even if this process is killed. Before each pass, a checkpoint names
/// the two snapshots between which it copies, so that the next attempt can finish that pass first.
/// </remarks>
/// <param name="pacer">The handle that restrains the clients of the source.</param>
internal sealed class VolumeMover(
    VolumePool pool,
    VolumeInfo source,
    VolumePool into,
    OpenHandle pacer,
    RunningJob job,
    VolumeMoveOptions options,
    CancellationToken token
)
{
    private const string QuotaDelayOption = "quota-delay-ms";

    /// <summary>The move is converging if a round takes less than this fraction of the previous one.</summary>
    private const double ConvergenceRatio = 0.7;

    // The clients of the volume are never slowed down below these rates.
    private const ulong MinOperationsPerSecond = 50;
    private const ulong MinBytesPerSecond = 1 << 20;

    /// <summary>After a round this short, another would hardly shorten the pause.</summary>
    private static readonly TimeSpan ShortRound = TimeSpan.FromMilliseconds(500);

    /// <summary>The longest round after which a pause is attempted.</summary>
    private static readonly TimeSpan LongRound = TimeSpan.FromSeconds(3);

    /// <summary>
    /// The longest time for which changes are copied during a pause. It is less than clients wait to open a busy
    /// volume, and far less than the I/O timeouts of guests.
    /// </summary>
    private static readonly TimeSpan MaxPause = TimeSpan.FromSeconds(8);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(3);

    private readonly TimeProvider _time = pool.Catalog.Time;
    private readonly CopyEngine _engine = new(
        new OperationProgress(job.Run, options.Progress) { SetsCheckpoints = true }
    );
    private readonly Volume _copy = job.Volume;
    private VolumeMovePace _pace = new();
    private string _lastNotice = "";

    /// <summary>What kept the last round from completing the move, or null.</summary>
    private volatile string? _obstacle;

    /// <summary>
    /// Whether I/O had to wait during this round. Its duration is then no reason to slow the clients.
    /// </summary>
    private bool _wasBlocked;

    /// <summary>The duration of the previous round, or null if there is none to compare the next one with.</summary>
    private TimeSpan? _previousDuration;

    /// <summary>
    /// Whether the <see cref="VolumeMoveOptions.QuotaDelay"/> after the first round is still to come.
    /// </summary>
    private bool _mustWaitForQuota = options.QuotaDelay > TimeSpan.Zero;

    /// <summary>The snapshot that the copy equals. It is open, so that it cannot be removed.</summary>
    private Volume? _lastCopiedSnapshot;

    private string? IoWaitReason => _copy.WaitReason ?? _lastCopiedSnapshot?.WaitReason;

    /// <summary>Creates the copy, which an import job keeps other clients from opening.</summary>
    public static async Task<BegunOperation> BeginAsync(
        VolumePool pool,
        VolumeReference volume,
        VolumePool into,
        VolumeMoveOptions options,
        CancellationToken token
    )
    {
        VolumeInfo source = await pool.GetAsync(volume, token).NoContext();
        OperationRequest details = new();
        details.AddOption(QuotaDelayOption, $"{(long)options.QuotaDelay.TotalMilliseconds}");
        VolumeCommand begin = new()
        {
            Volumes = { pool.GetTarget(source) },
            MoveBegin = new VolumeMoveBegin(),
            Force = options.Force,
            Operation = details,
        };
        RunningJob job = await into.BeginJobAsync(options.NewName ?? source.Name, begin, token).NoContext();

        // The move's own notices already say why it is waiting.
        job.Run.NotifyWait = null;

        // The caller receives any error, so the copy is removed instead of being kept for a person to look at.
        job.Run.ClassifyError = static e =>
            RunningJob.ClassifyError(e) == OperationPhase.Failed ? OperationPhase.Aborted : OperationPhase.Interrupted;
        return new BegunOperation(job.Run.Id, job, RunJobAsync);

        Task<VolumeReply> RunJobAsync(IProgress<CopyProgress>? progress, CancellationToken caller) =>
            job.RunAsync(stopping => MoveAsync(into, job, options with { Progress = progress }, stopping), caller);
    }

    /// <summary>Runs a move that another attempt has begun.</summary>
    public static Task<VolumeReply> ContinueAsync(
        VolumePool into,
        RunningJob job,
        OperationRequest request,
        CancellationToken token
    )
    {
        return job.RunAsync(ReadOptionsAndMoveAsync, token);

        Task<VolumeReply> ReadOptionsAndMoveAsync(CancellationToken stopping)
        {
            long delayMs = long.Parse(request.FindOption(QuotaDelayOption) ?? "0", CultureInfo.InvariantCulture);
            VolumeMoveOptions options = new() { QuotaDelay = TimeSpan.FromMilliseconds(delayMs) };
            return MoveAsync(into, job, options, stopping);
        }
    }

    private static async Task<VolumeReply> MoveAsync(
        VolumePool into,
        RunningJob job,
        VolumeMoveOptions options,
        CancellationToken token
    )
    {
        VolumeTarget from = job.Job.MoveSource;
        VolumePool pool = VolumePool.Open(into.Catalog.Client, from.Pool);

        // The pacer has no limits yet. The second target identifies only the destination pool.
        VolumeCommand open = new()
        {
            Volumes =
            {
                new VolumeTarget { Pool = from.Pool, Id = from.Id },
                into.GetTarget(volume: default),
            },
            Attempt = job.Run.Attempt,
            MovePace = new VolumeMovePace(),
        };
        (OpenHandle pacer, VolumeReply opened) = await pool.Catalog.OpenAsync(open, token).NoContext();

        VolumeMover mover = new(pool, pool.ToInfo(opened), into, pacer, job, options, token);
        job.Run.GetWaitReason = () => mover.IoWaitReason ?? mover._obstacle;
        try
        {
            await mover.FinishInterruptedPassAsync().NoContext();
            return await mover.RunAsync().NoContext();
        }
        finally
        {
            // The pacer is closed first, because that ends any pause or slowdown of the volume's clients.
            await pacer.CloseAsync().NoContext();
            if (mover._lastCopiedSnapshot is not null)
            {
                await mover._lastCopiedSnapshot.DisposeAsync().NoContext();
            }
        }
    }

    /// <summary>
    /// Returns half of the current limit or of the copy's rate, whichever is lower, but at least the minimum.
    /// </summary>
    /// <param name="limit">The current limit, or 0 if there is none.</param>
    private static ulong HalveLimit(ulong limit, double copyRate, ulong minimum)
    {
        ulong effectiveLimit = limit > 0 ? limit : long.MaxValue;
        ulong lower = Math.Min(effectiveLimit, (ulong)copyRate);
        return Math.Max(minimum, lower / 2);
    }

    /// <summary>
    /// Whether a round was short enough to attempt the pause, given whether later ones would be shorter.
    /// </summary>
    private static bool ShouldSwitch(Round round, bool isConverging)
    {
        if (round.Duration < ShortRound)
        {
            return true;
        }

        return round.Duration < LongRound && !isConverging;
    }

    /// <summary>Whether the move can continue once a client has finished, or an administrator has acted.</summary>
    private static bool IsTemporaryObstacle(VolumeException error) =>
        error.Reason
            is ErrorCode.VolumeInUse
                or ErrorCode.VolumeHasClones
                or ErrorCode.VolumeIncomplete
                or ErrorCode.VolumeRestoring
                or ErrorCode.ConcurrentChange
                or ErrorCode.VolumeExists
                or ErrorCode.QuotaExceeded;

    /// <summary>Completes the pass that the previous attempt has begun, so that the copy equals a snapshot again.</summary>
    private async Task FinishInterruptedPassAsync()
    {
        OperationCheckpoint pass = job.Run.Checkpoint;
        if (pass.Snapshot == 0)
        {
            return;
        }

        if (pass.BaseSnapshot != 0)
        {
            _lastCopiedSnapshot = await OpenSnapshotAsync(pass.BaseSnapshot).NoContext();
        }

        Volume snapshot = await OpenSnapshotAsync(pass.Snapshot).NoContext();
        await CopyAsync(snapshot, (long)pass.Offset).NoContext();

        // If that snapshot is a temporary one, the commit discards its copy.
        await SendStepAsync(new VolumeMoveStep { Snapshot = pass.Snapshot }).NoContext();
    }

    private Task<Volume> OpenSnapshotAsync(ulong snapshot) =>
        pool.Operations.OpenSnapshotAsync(source.Id, snapshot, job.Run, token);

    /// <summary>
    /// Copies the volume's changes in rounds, until few enough remain to switch the clients to the copy.
    /// </summary>
    private async Task<VolumeReply> RunAsync()
    {
        while (true)
        {
            try
            {
                VolumeReply? moved = await RunRoundAsync().NoContext();
                _obstacle = null;
                if (moved is not null)
                {
                    return moved;
                }
            }
            catch (VolumeException e) when (IsTemporaryObstacle(e))
            {
                _obstacle = e.Message;
                Notify($"waiting: {e.Message}");

                // A default pace neither slows nor pauses the clients, so they run freely while the move waits.
                _pace = new VolumeMovePace();
                await SetPaceAsync(_pace).NoContext();
                await Task.Delay(RetryDelay, _time, token).NoContext();
            }
        }
    }

    /// <summary>
    /// Copies what has changed since the previous round, and then decides whether to switch to the copy.
    /// </summary>
    /// <returns>The reply to the commit, or null if another round is needed.</returns>
    private async Task<VolumeReply?> RunRoundAsync()
    {
        Round round = await CatchUpAsync().NoContext();
        bool isConverging = IsConverging(round);
        _previousDuration = round.Duration;
        _wasBlocked = false;

        // After the first round, the cluster needs time to notice whether the copy exceeds a quota. The next round also
        // copies the changes made during that wait, so it is not compared with this one.
        if (_mustWaitForQuota)
        {
            await Task.Delay(options.QuotaDelay, _time, token).NoContext();
            _previousDuration = null;
            _mustWaitForQuota = false;
            return null;
        }

        return await SwitchOrSlowDownAsync(round, isConverging).NoContext();
    }

    /// <summary>Whether the rounds are getting shorter. That is assumed if the durations cannot be compared.</summary>
    private bool IsConverging(Round round)
    {
        if (_previousDuration is null || _wasBlocked)
        {
            return true;
        }

        return round.Duration < _previousDuration.Value * ConvergenceRatio;
    }

    /// <summary>Acts on the result of a round.</summary>
    /// <returns>The reply to the commit, or null if another round is needed.</returns>
    private async Task<VolumeReply?> SwitchOrSlowDownAsync(Round round, bool isConverging)
    {
        if (ShouldSwitch(round, isConverging))
        {
            VolumeReply? moved = await TrySwitchAsync().NoContext();
            if (moved is not null)
            {
                return moved;
            }
        }

        if (!isConverging && round.Duration >= ShortRound)
        {
            await SlowDownAsync(round).NoContext();
        }

        return null;
    }

    /// <summary>Copies the snapshots that are new, and then the present content.</summary>
    /// <returns>The size and the duration of that last step.</returns>
    private async Task<Round> CatchUpAsync()
    {
        Volume present = await pool.Snapshots.OpenTemporaryForAttemptAsync(source, job.Run.Attempt, token).NoContext();
        try
        {
            await CopySnapshotsBeforeAsync(present).NoContext();
        }
        catch
        {
            await present.DisposeAsync().NoContext();
            throw;
        }

        long started = _time.GetTimestamp();
        CopyTotals copied = await CopyAsync(present).NoContext();
        return new Round(copied.Extents, copied.DataBytes, _time.GetElapsedTime(started));
    }

    /// <summary>Copies, oldest first, the snapshots of the source that have not been copied yet.</summary>
    /// <param name="present">The snapshot of the source's present content. Only older snapshots are copied.</param>
    private async Task CopySnapshotsBeforeAsync(Volume present)
    {
        VolumeDescription state = await pool.Snapshots.DescribeAsync(source, token).NoContext();

        // A snapshot that a handle owns is temporary. It may yet become permanent, and snapshots can only be copied in
        // order, so it can be neither copied nor skipped.
        Attachment? temporaryOwner = state.Attachments.FirstOrDefault(h =>
            h.OwnsSnapshot && AwaitsCopy(h.Snapshot, present)
        );
        if (temporaryOwner is not null)
        {
            throw new VolumeException(
                ErrorCode.VolumeInUse,
                $"{temporaryOwner.Client.Process} on {temporaryOwner.Client.Host} has a temporary snapshot"
            );
        }

        foreach (SnapshotDescription description in state.Snapshots)
        {
            if (!AwaitsCopy(description.Id, present))
            {
                continue;
            }

            // The result is null if the snapshot has been removed since it was listed.
            Volume? snapshot = await TryOpenAsync(description.Id).NoContext();
            if (snapshot is not null)
            {
                await CopyAsync(snapshot).NoContext();
                await SendStepAsync(new VolumeMoveStep { Snapshot = description.Id }).NoContext();
            }
        }
    }

    /// <summary>Whether a snapshot is newer than the last one that was copied, and older than the present.</summary>
    private bool AwaitsCopy(ulong id, Volume present)
    {
        long copiedId = _lastCopiedSnapshot?.Info.SnapshotId ?? 0;
        return (long)id > copiedId && (long)id < present.Info.SnapshotId;
    }

    /// <returns>Null if the snapshot has been removed.</returns>
    private async Task<Volume?> TryOpenAsync(ulong snapshot)
    {
        try
        {
            return await OpenSnapshotAsync(snapshot).NoContext();
        }
        catch (VolumeNotFoundException)
        {
            return null;
        }
    }

    /// <summary>
    /// Makes the move's destination volume equal to a snapshot of the source, by transferring the changes
    /// since the previously copied snapshot.
    /// </summary>
    /// <param name="snapshot">The snapshot, which this method takes ownership of.</param>
    /// <param name="startOffset">The offset below which an earlier attempt has copied these changes.</param>
    private async Task<CopyTotals> CopyAsync(Volume snapshot, long startOffset = 0)
    {
        // The field takes the snapshot now, so that it is closed at the end of the move even if this method fails.
        Volume? previous = _lastCopiedSnapshot;
        _lastCopiedSnapshot = snapshot;
        try
        {
            OperationCheckpoint pass = new()
            {
                BaseSnapshot = previous?.RequiredHandle.Snapshot ?? 0,
                Snapshot = snapshot.RequiredHandle.Snapshot,
                Offset = (ulong)startOffset,
            };
            await job.Run.SaveCheckpointAsync(pass, token).NoContext();

            // If the source has grown, the copy must grow before the changes can be written to it.
            if (snapshot.Size > _copy.Size)
            {
                await SendStepAsync(new VolumeMoveStep { Size = (ulong)snapshot.Size }).NoContext();
                await _copy.RefreshAsync(token).NoContext();
            }

            ExtentSource changes = SnapshotSource.InBatches(snapshot, since: previous?.Info.SnapshotId, startOffset);
            Task<CopyTotals> copying = _engine.RunAsync(changes, new VolumeSink(_copy), token);
            await ReportWaitReasonsAsync(copying).NoContext();
            return await copying.NoContext();
        }
        catch (VolumeException e) when (IsTemporaryObstacle(e))
        {
            // The caller would retry after a temporary obstacle, but a half-written destination matches no snapshot
            // from which to continue. Refused makes the move fail instead.
            throw new VolumeException(ErrorCode.Refused, e.Message, e);
        }
        finally
        {
            if (previous is not null)
            {
                await previous.DisposeAsync().NoContext();
            }
        }
    }

    /// <summary>Periodically reports why the I/O of a transfer is blocked, if it is, until the transfer ends.</summary>
    private async Task ReportWaitReasonsAsync(Task copying)
    {
        while (true)
        {
            Task delay = Task.Delay(RetryDelay, _time, CancellationToken.None);
            Task first = await Task.WhenAny(copying, delay).NoContext();
            if (first == copying)
            {
                return;
            }

            string? reason = IoWaitReason;
            if (reason is not null)
            {
                _wasBlocked = true;
                Notify($"waiting: {reason}");
            }
        }
    }

    /// <summary>
    /// Completes a move: pauses the volume's clients, copies the last changes, and replaces the source by the copy.
    /// </summary>
    /// <returns>The reply to the commit, or null if the copying took too long. The clients have then been resumed.</returns>
    private async Task<VolumeReply?> TrySwitchAsync()
    {
        // The pace is the limit that the move puts on the clients' I/O. Sending _pace again ends the pause.
        VolumeMovePace pause = new(_pace) { Paused = true, EndsReadLeases = true };
        VolumeReply paused = await pool.Catalog.SendWithRetryAsync(CreatePaceCommand(pause), token).NoContext();

        // All I/O of the volume waits during the pause, so the last round is given only a limited time.
        Task copying = CopyLastChangesAsync(paused);
        await copying
            .WaitAsync(MaxPause, _time, CancellationToken.None)
            .NoContext(ConfigureAwaitOptions.SuppressThrowing);
        bool hasTimedOut = !copying.IsCompleted;
        if (hasTimedOut)
        {
            Notify(
                "the last changes took too long to copy, so the volume is being resumed; "
                    + "if this continues, run 'cairn health'"
            );

            // The copying continues as an ordinary round, which must end before the next one starts.
            Task resuming = SetPaceAsync(_pace);
            await Task.WhenAll(resuming, copying).NoContext();
            return null;
        }

        // This throws any error that the wait above suppressed. MoveAsync then resumes the clients as it cleans up.
        await copying.NoContext();

        return await CommitAsync().NoContext();
    }

    /// <param name="paused">The reply to the command that has paused the volume's clients.</param>
    private async Task CopyLastChangesAsync(VolumeReply paused)
    {
        // Read leases must expire before the commit. They do so during the copy, which keeps the pause short.
        Task leasesExpired = pool.Catalog.WaitForLeasesAsync(paused, token);

        // The content is final only once every PG enforces the pause.
        await pool.WaitForFenceAsync(paused, Timeout.InfiniteTimeSpan, token).NoContext();
        await CatchUpAsync().NoContext();
        await leasesExpired.NoContext();
    }

    /// <summary>Replaces the source by the copy with a single command, which also completes the operation.</summary>
    private Task<VolumeReply> CommitAsync()
    {
        VolumeCommand commit = _copy.RequiredHandle.CreateCommand();
        commit.Volumes.Add(pool.GetTarget(source));
        commit.MoveCommit = new VolumeMoveCommit { LockEpoch = (uint)_copy.ExclusiveLock.AcquiredEpoch };
        return pool.Catalog.SendAsync(commit, token);
    }

    /// <summary>
    /// Limits the clients to half the rate of the copy, and halves that each time, but never stops them.
    /// </summary>
    private Task<VolumeReply> SlowDownAsync(Round round)
    {
        Notify("the volume is changing as fast as it can be copied, so its clients are being slowed down");
        double seconds = round.Duration.TotalSeconds;
        _pace = new VolumeMovePace
        {
            OperationsPerSecond = HalveLimit(
                _pace.OperationsPerSecond,
                round.Extents / seconds,
                MinOperationsPerSecond
            ),
            BytesPerSecond = HalveLimit(_pace.BytesPerSecond, round.Bytes / seconds, MinBytesPerSecond),
        };
        return SetPaceAsync(_pace);
    }

    private Task<VolumeReply> SetPaceAsync(VolumeMovePace pace) =>
        pool.Catalog.SendAsync(CreatePaceCommand(pace), token);

    private VolumeCommand CreatePaceCommand(VolumeMovePace pace) =>
        new()
        {
            Volumes = { pool.GetTarget(source), into.GetTarget(job.Job.MoveSource.Name) },
            Attempt = job.Run.Attempt,
            Handle = pacer.Number,
            MovePace = pace,
        };

    private Task<VolumeReply> SendStepAsync(VolumeMoveStep step) =>
        into.SendAsync(_copy.Info, new VolumeCommand { MoveStep = step, Attempt = job.Run.Attempt }, token);

    /// <summary>Reports a notice to the caller, unless it is the same as the last one.</summary>
    private void Notify(string notice)
    {
        if (notice != _lastNotice)
        {
            options.Notices?.Report(notice);
            _lastNotice = notice;
        }
    }

    /// <summary>How much a round copied of the volume's present content, and how long that took.</summary>
    private readonly record struct Round(long Extents, long Bytes, TimeSpan Duration);
}
