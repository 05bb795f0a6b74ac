using Cairn.Simulation.Randomness;
using Cairn.Simulation.Volumes;
using static Cairn.Simulation.VolumeLosses.FamilyStep;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>Chooses the steps of one family.</summary>
/// <remarks>
/// Most faults need a certain sequence of steps around a loss, which any other step may spoil. Each family therefore
/// takes only a few kinds of step, and stays with one volume for a while.
/// </remarks>
internal sealed class FamilyWorkload
{
    private const long PollIntervalUs = 100_000;

    private static readonly FamilyStep[] IoSteps = [Write, Read, ReadAfresh];

    private static readonly Theme[] Themes =
    [
        new([Clone, Write, Write, Write, Zero], AfterLoss: [ReadAfresh, Write, Write, Write, ReadAfresh]),
        new([Clone, Write, Flatten], AfterLoss: [ReadAfresh, Flatten, ReadAfresh]),
        new([Clone, BackUp, SendDiff], AfterLoss: [Flatten, BackUp, SendDiff]),
        new([Shrink, Shrink, Grow], AfterLoss: [Grow]),
        new([Snapshot, Restore, Shrink, Grow], AfterLoss: [Grow, Restore, Grow]),
        new([Move, BackUp], AfterLoss: [Move, BackUp]),
        new([Move, SendDiff, Synchronize], AfterLoss: [Move, SendDiff, Synchronize]),
        new([Snapshot, ReadSnapshot, Zero, Copy], AfterLoss: [Read, Snapshot, Write, ReadSnapshot, Copy]),
        new(Enum.GetValues<FamilyStep>(), AfterLoss: []),
    ];

    private readonly VolumeFamily _family;
    private readonly FamilyIo _io;
    private readonly FamilyCommands _commands;
    private readonly FamilyIncrements _increments;
    private readonly Theme _theme;
    private readonly FamilyStep[] _steps;
    private readonly long _gapMaxUs;

    public FamilyWorkload(VolumeFamily family)
    {
        _family = family;
        _io = new FamilyIo(family);
        _commands = new FamilyCommands(family, _io);
        _increments = new FamilyIncrements(family, _io, _commands);

        List<FamilyStep> others = Random.PickSome(Enum.GetValues<FamilyStep>(), Random.Pick([0.05, 0.2]));
        _theme = Random.Pick(Themes);
        _steps = [.. IoSteps, .. _theme.Steps, .. others];
        _gapMaxUs = Random.Pick([300_000, 800_000, 1_500_000]);
    }

    private SeededRandom Random => _family.Random;

    /// <summary>Takes random steps until the losses have ended, and then checks everything.</summary>
    public async Task RunAsync(Func<bool> isOver)
    {
        TrackedVolume current = await CreateFirstVolumeAsync();
        int checkedLosses = 0;
        while (!isOver())
        {
            await _family.Administrator.DelayAsync(Random.NextInRange(0, _gapMaxUs));
            if (checkedLosses != _family.Observer.Losses)
            {
                await FollowLossAsync(current);
                checkedLosses = _family.Observer.Losses;
            }

            current = await TakeStepAsync(current);
        }

        await FinishAsync();
    }

    private async Task<TrackedVolume> CreateFirstVolumeAsync()
    {
        int size = Random.NextBool(0.7) ? Blocks.Max : (int)Random.NextInRange(1, Blocks.Max);
        TrackedVolume volume = await _commands.CreateAsync("volume", size);
        _family.Volumes.Add(volume);
        if (Random.NextBool(0.8))
        {
            await _io.WriteAsync(volume, first: 0, size);
        }

        return volume;
    }

    /// <summary>Often takes the steps that are most likely to show what a new loss has left behind.</summary>
    private async Task FollowLossAsync(TrackedVolume volume)
    {
        // A named block can be seen to change only if it has been read. Other faults need it to be unread.
        if (Random.NextBool(0.5))
        {
            await ReadEverythingAsync();
        }

        if (_commands.IsInTrash(volume) || Random.NextBool(0.4))
        {
            return;
        }

        while (_family.HasUnacknowledgedLoss)
        {
            await _family.Administrator.DelayAsync(PollIntervalUs);
        }

        foreach (FamilyStep step in _theme.AfterLoss)
        {
            await TakeAsync(step, volume);
        }
    }

    /// <returns>The volume for the next step, which is a new one if this step has created any.</returns>
    private async Task<TrackedVolume> TakeStepAsync(TrackedVolume volume)
    {
        TrackedVolume[] before = [.. _family.Volumes];
        if (!_commands.IsInTrash(volume))
        {
            await TakeAsync(Random.Pick(_steps), volume);
        }
        else if (Random.NextBool(0.2))
        {
            await _commands.UndeleteAsync(volume);
        }

        TrackedVolume? created = _family.Volumes.Except(before).FirstOrDefault();
        return created ?? (Random.NextBool(0.15) ? Random.Pick(_family.Volumes) : volume);
    }

    private Task TakeAsync(FamilyStep step, TrackedVolume volume) =>
        step switch
        {
            Write => _io.WriteAsync(volume),
            Zero => _io.ZeroAsync(volume),
            Read => _io.ReadAsync(volume, snapshot: null),
            ReadAfresh => _io.ReadAfreshAsync(volume, snapshot: null),
            ReadSnapshot => ReadSnapshotAsync(volume),
            Snapshot => _commands.CreateSnapshotAsync(volume),
            RemoveSnapshot => _commands.RemoveSnapshotAsync(volume),
            Restore => _commands.RestoreAsync(volume),
            Shrink => _commands.ShrinkAsync(volume),
            Grow => _commands.GrowAsync(volume),
            Clone => _commands.CloneAsync(volume),
            Copy => _commands.CopyAsync(volume),
            Flatten => _commands.FlattenAsync(volume),
            Move => _commands.MoveAsync(volume),
            Trash => _commands.TrashAsync(volume),
            BackUp => _increments.BackUpAsync(volume),
            SendDiff => _increments.SendDiffAsync(volume),
            Synchronize => _increments.SynchronizeAsync(volume),
            _ => throw new ArgumentOutOfRangeException(nameof(step)),
        };

    private Task ReadSnapshotAsync(TrackedVolume volume)
    {
        List<string> snapshots = _commands.ListSnapshots(volume);
        return snapshots.Count == 0 ? Task.CompletedTask : _io.ReadAsync(volume, Random.Pick(snapshots));
    }

    /// <summary>Reads all volumes outside the trash, their snapshots, replicas and standbys through fresh handles.</summary>
    private async Task ReadEverythingAsync()
    {
        IEnumerable<TrackedVolume?> all = _family.Volumes.SelectMany(static v => new[] { v, v.Replica, v.Standby });
        foreach (
            TrackedVolume volume in all.OfType<TrackedVolume>().Where(v => !v.IsOutOfDate && !_commands.IsInTrash(v))
        )
        {
            await _io.ReadAfreshAsync(volume, snapshot: null);
            foreach (string snapshot in _commands.ListSnapshots(volume))
            {
                await _io.ReadAfreshAsync(volume, snapshot);
            }
        }
    }

    /// <summary>Every loss has been acknowledged, so all of these steps must succeed.</summary>
    private async Task FinishAsync()
    {
        foreach (TrackedVolume volume in _family.Volumes.FindAll(_commands.IsInTrash))
        {
            await _commands.UndeleteAsync(volume);
        }

        foreach (TrackedVolume volume in _family.Volumes)
        {
            await _io.CloseAllAsync(volume);
            await UpdateCopiesAsync(volume);
            await _commands.GrowAsync(volume);
            await _io.CloseAllAsync(volume);
        }

        await ReadEverythingAsync();
    }

    private async Task UpdateCopiesAsync(TrackedVolume volume)
    {
        if (volume.Backup is not null)
        {
            await _increments.BackUpAsync(volume);
        }

        if (volume.Exported is not null)
        {
            await _increments.SendDiffAsync(volume);
        }

        if (volume.IsMirrored)
        {
            await _increments.SynchronizeAsync(volume);
        }
    }

    /// <summary>Kinds of step that depend on each other. A family takes those of one theme, and a few random ones.</summary>
    /// <param name="AfterLoss">The sequence that may follow the acknowledgment of a loss.</param>
    private sealed record Theme(FamilyStep[] Steps, FamilyStep[] AfterLoss);
}
