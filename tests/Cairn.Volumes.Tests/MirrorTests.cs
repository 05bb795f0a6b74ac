using Cairn.Maps.Volumes;
using Cairn.Volumes.Mirroring;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Tests;

/// <summary>
/// A second pool stands for the other cluster. The library shares nothing between the two but the client.
/// </summary>
public sealed class MirrorTests
{
    public static TheoryData<int> Seeds => [.. Enumerable.Range(1, 12)];

    [Fact]
    public void A_planned_failover_and_the_failback_send_only_the_changes() =>
        Simulate(async world =>
        {
            VolumePool remote = await PairAsync(world);
            await FailsAsync(ErrorCode.VolumeReadOnly, remote.OpenAsync("v"));
            await FailsAsync(ErrorCode.VolumeReadOnly, remote.GrowAsync("v", Block));
            await using (await world.Pool.OpenAsync("v"))
            {
                await FailsAsync(ErrorCode.VolumeInUse, world.Pool.Mirrors.DemoteAsync("v"));
            }

            await ChangeAsync(world.Pool, 0, 2);
            await world.Pool.Mirrors.DemoteAsync("v");
            await FailsAsync(ErrorCode.ConfirmationRequired, remote.Mirrors.PromoteAsync("v"));
            Assert.Equal((Block, MirrorRole.Standby, MirrorRole.Ready), await SynchronizeAsync(world, remote));
            await FailsAsync(ErrorCode.ConfirmationRequired, world.Pool.Mirrors.PromoteAsync("v"));
            await remote.Mirrors.PromoteAsync("v");
            await remote.RenameAsync("v", "w");
            await remote.ResizeAsync("w", 2 * Block, allowShrink: true);
            await ChangeAsync(remote, 1, 3, "w");
            await remote.Mirrors.DemoteAsync("w");
            Assert.Equal((Block, MirrorRole.Standby, MirrorRole.Ready), await SynchronizeAsync(world, remote));
            await world.Pool.Mirrors.PromoteAsync("v");
            await world.Pool.GrowAsync("v", Block);
            AssertBytes([.. Bytes(2, Block), .. Bytes(3, Block), .. Bytes(0, Block)], await world.ReadAsync());
            Assert.Single(await world.Pool.Snapshots.ListAsync("v"));
        });

    [Fact]
    public void A_split_brain_changes_neither_side_until_one_is_restored_and_even_then_keeps_its_data() =>
        Simulate(async world =>
        {
            VolumePool remote = await PairAsync(world);
            await ChangeAsync(world.Pool, 0, 2);
            await remote.Mirrors.PromoteAsync("v", force: true);
            await ChangeAsync(remote, 1, 3);
            byte[] lost = await world.ReadAsync();
            byte[] kept = await ReadAsync(remote);

            await FailsAsync(ErrorCode.VolumeSplitBrain, SynchronizeAsync(world, remote), "both primary");
            await world.Pool.Mirrors.DemoteAsync("v");
            string common = Assert.Single(await remote.Snapshots.ListAsync("v")).Name;
            await FailsAsync(
                ErrorCode.VolumeSplitBrain,
                SynchronizeAsync(world, remote),
                $"cairn volume restore data/v@{common}"
            );
            AssertBytes(lost, await world.ReadAsync());
            VolumeSnapshot? undo = await world.Pool.Snapshots.RestoreAsync("v", common);
            Assert.Equal((Block, MirrorRole.Primary, MirrorRole.Standby), await SynchronizeAsync(world, remote));
            AssertBytes(kept, await world.ReadAsync());
            AssertBytes(lost, await world.ReadAsync("v", undo!.Name));
        });

    [Fact]
    public void A_standby_that_was_restored_and_another_volume_with_its_name_are_not_overwritten() =>
        Simulate(async world =>
        {
            VolumePool remote = await PairAsync(world);
            await remote.Snapshots.CreateAsync("v", "old");
            await ChangeAsync(world.Pool, 0, 2);
            await SynchronizeAsync(world, remote);
            await remote.Snapshots.RestoreAsync("v", "old");
            await FailsAsync(ErrorCode.VolumeSplitBrain, SynchronizeAsync(world, remote));
            AssertBytes(Bytes(1, 4 * ObjectSize), await ReadAsync(remote));

            await remote.RemoveAsync("v");
            await remote.CreateAsync("v", Block);
            await FailsAsync(ErrorCode.VolumeExists, SynchronizeAsync(world, remote));
            await FailsAsync(ErrorCode.InUse, world.Pool.Mirrors.SynchronizeAsync("v", remote, "second"), "'dr'");
        });

    /// <summary>The sides take turns. In the last round, a forced promotion must find a whole image.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void Killed_synchronizations_leave_complete_snapshots_and_never_two_promotable_copies(int seed) =>
        Simulate(
            async world =>
            {
                Random random = new(seed);
                VolumePool[] pools = [world.Pool, await PairAsync(world)];
                for (byte round = 2; round < 8; round++)
                {
                    VolumePool primary = pools[round % 2];
                    VolumePool other = pools[(round + 1) % 2];
                    await using (Volume volume = await primary.OpenAsync("v"))
                    {
                        await volume.WriteAsync(0, Bytes(round, 4 * ObjectSize));
                    }

                    await primary.Mirrors.DemoteAsync("v");
                    VolumeProcess service = await world.AddHostAsync("service");
                    service.Process.Start(async () =>
                        await service.Pool.Mirrors.SynchronizeAsync(
                            "v",
                            await VolumePool.OpenAsync(service.Process.Client, "remote"),
                            "dr"
                        )
                    );
                    await world.DelayAsync(random.NextDouble() * 0.25);
                    service.Process.Kill();
                    await world.DelayAsync(45);
                    MirrorRole[] roles =
                    [
                        (await primary.GetAsync("v")).MirrorRole,
                        (await other.GetAsync("v")).MirrorRole,
                    ];
                    Assert.False(roles is [MirrorRole.Demoted, MirrorRole.Ready]);
                    if (round == 7)
                    {
                        await other.Mirrors.PromoteAsync("v", force: true);
                        Assert.InRange(Assert.Single((await ReadAsync(other)).Distinct()), 6, 7);
                        return;
                    }

                    await SynchronizeAsync(world, pools[1]);
                    await other.Mirrors.PromoteAsync("v");
                    AssertBytes(Bytes(round, 4 * ObjectSize), await ReadAsync(other));
                }
            },
            seed
        );

    [Theory]
    [Soak]
    [MemberData(nameof(Seeds))]
    public void Killed_synchronizations_are_harmless_in_many_histories(int seed) =>
        Killed_synchronizations_leave_complete_snapshots_and_never_two_promotable_copies(seed);

    /// <summary>
    /// The two copies recognize their common snapshot by its name, so another one with that name would hide changes.
    /// </summary>
    [Fact]
    public void The_common_snapshot_cannot_be_recreated_with_other_content() =>
        Simulate(async world =>
        {
            VolumePool remote = await PairAsync(world);
            string common = Assert.Single(await remote.Snapshots.ListAsync("v")).Name;
            await ChangeAsync(world.Pool, 0, 2);
            await world.Pool.Snapshots.RemoveAsync("v", [common]);
            await FailsAsync(ErrorCode.InvalidName, world.Pool.Snapshots.CreateAsync("v", common), "reserved");
            using MemoryStream diff = new([
                .. RbdDiff.Encode(new DiffHeader("now", common, 4 * ObjectSize)),
                (byte)'e',
            ]);
            await world.Pool.Snapshots.CreateAsync("v", "now");
            await world.Pool.Transfer.ImportDiffAsync("v", diff);
            await FailsAsync(ErrorCode.DiffMismatch, SynchronizeAsync(world, remote), "no snapshot in common");
        });

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_run_that_stalls_at_any_command_does_not_harm_those_that_overtake_it(bool isFailback) =>
        Simulate(world => StallAndOvertakeAsync(world, isFailback));

    private static async Task StallAndOvertakeAsync(SimulatedVolumes world, bool isFailback)
    {
        VolumePool remote = await PairAsync(world);
        (VolumePool primary, VolumePool standby) = isFailback ? (remote, world.Pool) : (world.Pool, remote);
        if (isFailback)
        {
            await world.Pool.Mirrors.DemoteAsync("v");
            await SynchronizeAsync(world, remote);
            await remote.Mirrors.PromoteAsync("v");
        }

        VolumeProcess slow = await world.AddHostAsync("slow");
        VolumePool slowRemote = await VolumePool.OpenAsync(slow.Process.Client, "remote");
        for (int stallAt = 0, commands = 1; stallAt < commands; stallAt++)
        {
            TaskCompletionSource resume = new();
            commands = 0;
            Exception? error = null;
            bool isDone = false;
            slow.Process.HoldResult = c =>
                c.Volume?.Heartbeat is null && commands++ == stallAt ? resume.Task : Task.CompletedTask;
            await ChangeAsync(primary, 0, (byte)stallAt);

            // If another run is in progress, the slow one sees a snapshot that the standby does not have yet.
            Task other =
                stallAt % 2 == 1
                    ? Task.CompletedTask
                    : Record.ExceptionAsync(() => SynchronizeAsync(world, remote)).AsTask();
            await world.DelayAsync(0.05);
            slow.Process.Start(async () =>
            {
                error = await Record.ExceptionAsync(() => slow.Pool.Mirrors.SynchronizeAsync("v", slowRemote, "dr"));
                isDone = true;
            });
            await world.DelayAsync(12);
            await other;
            await Record.ExceptionAsync(() => SynchronizeAsync(world, remote));
            resume.SetResult();
            await world.UntilAsync(() => isDone);
            Assert.True(error is null or VolumeException, $"{error}");
            Assert.Equal(VolumeOperation.None, (await standby.GetAsync("v")).Operation);
            commands = Math.Max(commands, error is null ? 0 : stallAt + 2);

            await SynchronizeAsync(world, remote);
            AssertBytes(await ReadAsync(primary), await ReadAsync(standby));
            Assert.Single(await primary.Snapshots.ListAsync("v"));
        }
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    public void A_run_that_stalls_at_any_command_does_not_disturb_a_handover(bool isReleased, bool isWritten)
    {
        bool hasStalled = true;
        for (int stallAt = 0; hasStalled; stallAt++)
        {
            Simulate(async world => hasStalled = await StallDuringHandoverAsync(world, stallAt, isReleased, isWritten));
        }
    }

    /// <returns>Whether the slow run was still in progress when the handover began.</returns>
    private static async Task<bool> StallDuringHandoverAsync(
        SimulatedVolumes world,
        int stallAt,
        bool isReleased,
        bool isWritten
    )
    {
        VolumePool remote = await PairAsync(world);
        if (isReleased)
        {
            await world.Pool.Mirrors.DemoteAsync("v");
            await (await MirrorCopy.GetAsync(world.Pool, "v", default)).SetRoleAsync(VolumeMirrorRole.Released);
        }

        VolumeProcess slow = await world.AddHostAsync("slow");
        VolumePool slowRemote = await VolumePool.OpenAsync(slow.Process.Client, "remote");
        TaskCompletionSource resume = new();
        int commands = 0;
        Exception? error = null;
        bool isDone = false;
        slow.Process.HoldResult = c =>
            c.Volume?.Heartbeat is null && commands++ == stallAt ? resume.Task : Task.CompletedTask;
        slow.Process.Start(async () =>
        {
            error = await Record.ExceptionAsync(() => slow.Pool.Mirrors.SynchronizeAsync("v", slowRemote, "dr"));
            isDone = true;
        });
        await world.DelayAsync(2);
        bool hasStalled = !isDone;
        if (isWritten)
        {
            await ChangeAsync(world.Pool, 0, 2);
        }

        byte[]? content = isReleased ? null : await world.ReadAsync();

        // The slow run may have a job in progress, which blocks these steps.
        await Record.ExceptionAsync(async () =>
        {
            if (isReleased)
            {
                await SynchronizeAsync(world, remote);
                await remote.Mirrors.DemoteAsync("v");
                await SynchronizeAsync(world, remote);
                await world.Pool.Mirrors.PromoteAsync("v");
            }
            else
            {
                await world.Pool.Mirrors.DemoteAsync("v");
                await SynchronizeAsync(world, remote);
            }
        });
        resume.SetResult();
        await world.UntilAsync(() => isDone);

        // The advice in these errors would set the good copy aside.
        Assert.False(
            error is VolumeException { Reason: ErrorCode.VolumeSplitBrain or ErrorCode.DiffMismatch },
            $"{error}"
        );
        MirrorRole[] roles = [(await world.Pool.GetAsync("v")).MirrorRole, (await remote.GetAsync("v")).MirrorRole];
        Assert.Single(roles, MirrorRole.Standby);
        await SynchronizeAsync(world, remote);
        AssertBytes(content ?? await world.ReadAsync(), await ReadAsync(remote));
        return hasStalled;
    }

    /// <summary>
    /// Anyone who can use a volume can set its mirror's state, and the service acts on that with its own rights.
    /// </summary>
    [Theory]
    [InlineData(VolumeMirrorRole.Primary)]
    [InlineData(VolumeMirrorRole.Standby)]
    public void A_volume_cannot_claim_the_copy_of_another(VolumeMirrorRole role) =>
        Simulate(async world =>
        {
            VolumePool remote = await PairAsync(world),
                tenant = await world.AddPoolAsync("tenant");
            MirrorCopy victim = await MirrorCopy.GetAsync(world.Pool, "v", default);
            await tenant.CreateAsync("v", 4 * ObjectSize, ObjectSize);
            await VolumeSnapshots.CreateAndCommitAsync([(tenant, "v")], victim.Snapshots[0].Name, default);
            await (await MirrorCopy.GetAsync(tenant, "v", default)).SetAsync(
                new(victim.State) { Role = role, Version = 0 }
            );
            await FailsAsync(
                ErrorCode.PermissionDenied,
                tenant.Mirrors.SynchronizeAsync("v", remote, "dr"),
                "another volume"
            );
        });

    [Fact]
    public void A_forged_peer_does_not_lead_to_the_advice_to_remove_the_copy_of_another_volume() =>
        Simulate(async world =>
        {
            VolumePool remote = await PairAsync(world);
            VolumeInfo forger = await world.Pool.CreateAsync("w", ObjectSize, ObjectSize);
            VolumeMirrorState stolen = (await MirrorCopy.GetAsync(world.Pool, "v", default)).State;
            await (await MirrorCopy.GetAsync(world.Pool, "w", default)).SetAsync(
                new(stolen) { Id = forger.Id, Version = 0 }
            );
            Assert.Equal("w", (await world.Pool.Mirrors.SynchronizeAsync("w", remote, "dr")).Destination.Name);
        });

    [Fact]
    public void Attempts_that_are_refused_do_not_accumulate_snapshots() =>
        Simulate(async world =>
        {
            VolumePool remote = await PairAsync(world);
            await using Volume reader = await remote.OpenAsync("v", readOnly: true);
            for (int i = 0; i < 3; i++)
            {
                await FailsAsync(ErrorCode.VolumeInUse, SynchronizeAsync(world, remote));
            }

            Assert.InRange((await world.Pool.Snapshots.ListAsync("v")).Count, 1, 2);
        });

    private static async Task<VolumePool> PairAsync(SimulatedVolumes world)
    {
        VolumePool remote = await world.AddPoolAsync("remote");
        await world.CreateFilledAsync(1, 4);
        Assert.Equal((4 * ObjectSize, MirrorRole.Primary, MirrorRole.Standby), await SynchronizeAsync(world, remote));
        return remote;
    }

    private static async Task<(long Bytes, MirrorRole Source, MirrorRole Destination)> SynchronizeAsync(
        SimulatedVolumes world,
        VolumePool remote
    )
    {
        MirrorResult result = await world.Pool.Mirrors.SynchronizeAsync("v", remote, "dr");
        return (result.Bytes, result.Source.MirrorRole, result.Destination.MirrorRole);
    }

    private static async Task ChangeAsync(VolumePool pool, int block, byte value, string name = "v")
    {
        await using Volume volume = await pool.OpenAsync(name);
        await volume.WriteAsync(block * Block, Bytes(value, Block));
    }
}
