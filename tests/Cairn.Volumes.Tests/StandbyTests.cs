using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Wire;
using Cairn.Volumes.Mirroring;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Tests;

/// <summary>
/// Tests what the second cluster knows and enforces. The pool "remote" stands for it, and the first cluster reaches
/// that pool with the key of the guide.
/// </summary>
public sealed class StandbyTests
{
    [Fact]
    public void The_key_of_the_first_cluster_can_neither_remove_restore_points_nor_end_their_protection() =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            string first = (await clusters.SendAsync("v")).Snapshot;
            await clusters.SendAsync("v");
            VolumePool stolen = clusters.WithMirrorKey;
            MirrorCopy copy = await MirrorCopy.GetAsync(stolen, "v", default);

            Func<Task>[] attacks =
            [
                () => stolen.Mirrors.PromoteAsync("v", force: true),
                () => stolen.Snapshots.RemoveAsync("v", [first]),
                () => stolen.Snapshots.RemoveAsync("v", [$"{copy.Snapshots[0].Id}"]),
                () => stolen.RemoveAsync("v"),
                () => stolen.Mirrors.SetRetentionAsync("v", Rules("10s=1")),
                () => copy.SetRoleAsync(VolumeMirrorRole.None),
                () => copy.SetAsync(new(copy.State) { Target = "mine" }),
                () => copy.SetAsync(new(copy.State) { Id = new string('a', 32) }),
            ];
            foreach (Func<Task> attack in attacks)
            {
                await FailsAsync(ErrorCode.PermissionDenied, attack());
            }

            // The snapshots were to be kept for good, so even the first rule does not apply to them.
            for (int i = 0; i < 3; i++)
            {
                await world.DelayAsync(10);
                await clusters.SendAsync("v", "10s=1");
            }

            Assert.Equal(3, (await clusters.ListAsync("v")).Length);
            Assert.Equal(2, (await stolen.Mirrors.GetRetentionAsync("v")).ExemptSnapshots);

            await clusters.Second.Mirrors.PromoteAsync("v", force: true);
            await FailsAsync(ErrorCode.PermissionDenied, stolen.Mirrors.DisableAsync("v"));
            await FailsAsync(ErrorCode.PermissionDenied, stolen.Mirrors.DemoteAsync("v"));
            await FailsAsync(ErrorCode.PermissionDenied, stolen.Snapshots.RemoveAsync("v", [first]));
        });

    [Fact]
    public void Object_operations_with_the_key_of_the_first_cluster_do_not_reach_a_restore_point() =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            MirrorResult sent = await clusters.SendAsync("v");
            VolumePool stolen = clusters.WithMirrorKey;
            PoolContext objects = ObjectNames.GetContext(stolen.Context, sent.Destination.Id);
            long snapshot = (await stolen.Snapshots.GetAsync("v", sent.Snapshot)).Id;
            await Assert.ThrowsAnyAsync<CairnException>(() => objects.RemoveAsync(ObjectNames.Get(0)));
            await Assert.ThrowsAnyAsync<CairnException>(() => objects.RemoveSnapshotsAsync([snapshot]));

            // A transfer gives the key the lock, with which it can change only the current content.
            VolumeBeginJob begin = new()
            {
                Kind = VolumeJobKind.ImportDiff,
                Size = ObjectSize,
                MirrorId = sent.Source.OriginalId,
            };
            RunningJob job = await stolen.BeginJobAsync("v", new VolumeCommand { BeginJob = begin }, default);
            await new VolumeImporter(stolen).RunAsync(
                job,
                token => objects.RemoveAsync(ObjectNames.Get(0), token),
                default
            );

            AssertBytes(Bytes(0, ObjectSize), await ReadAsync(clusters.Second));
            AssertBytes(Bytes(1, ObjectSize), await ReadAsync(clusters.Second, "v", sent.Snapshot));
        });

    [Fact]
    public void Neither_a_flood_nor_a_shorter_rule_displaces_history_until_the_second_cluster_shortens_it() =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            string old = (await clusters.SendAsync("v", "1m=4")).Snapshot;
            await world.DelayAsync(60);
            for (int i = 0; i < 8; i++)
            {
                await clusters.SendAsync("v", "1m=1");
            }

            string[] flooded = await clusters.ListAsync("v");
            Assert.Equal(old, flooded[0]);
            Assert.InRange(flooded.Length, 3, 4);

            await clusters.Second.Mirrors.SetRetentionAsync("v", Rules("1m=1"));
            await clusters.SendAsync("v", "1m=1");
            Assert.DoesNotContain(old, await clusters.ListAsync("v"));
        });

    [Fact]
    public void The_key_of_the_first_cluster_suffices_for_a_failover_and_the_failback() =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            await clusters.SendAsync("v", "daily=1");
            await world.Pool.Mirrors.DemoteAsync("v");
            await clusters.SendAsync("v", "daily=1");
            await clusters.Second.Mirrors.PromoteAsync("v");
            await clusters.Second.GrowAsync("v", Block);
            await clusters.SendAsync("v", "daily=1");
            await clusters.Second.Mirrors.DemoteAsync("v");
            await clusters.SendAsync("v", "daily=1");

            Assert.Equal(ObjectSize + Block, (await world.Pool.Mirrors.PromoteAsync("v")).Size);
            Assert.Equal(2, (await clusters.ListAsync("v")).Length);
        });

    [Fact]
    public void A_survivor_gets_the_settings_of_its_source_and_is_mirrored_again_with_its_restore_points() =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            await clusters.SendAsync("v");
            VolumeSettings settings = new()
            {
                Labels = new Dictionary<string, string> { ["tier"] = "gold" },
                OperationsPerSecond = 5000,
                HasStrictLock = true,
            };
            await world.Pool.UpdateAsync("v", settings);
            await world.FillAsync(2);
            await clusters.SendAsync("v");

            VolumeInfo promoted = await clusters.Second.Mirrors.PromoteAsync("v", force: true);
            await clusters.Second.Mirrors.DisableAsync("v");
            VolumePool third = await world.AddPoolAsync("third");
            await clusters.Second.Mirrors.SynchronizeAsync("v", third, "next");
            await clusters.Second.Mirrors.SynchronizeAsync("v", third, "next");

            Assert.Equal("gold", promoted.Labels["tier"]);
            Assert.Equal(new VolumeLimits(5000, 0), promoted.Limits);
            Assert.True(promoted.HasStrictLock);
            string oldest = (await clusters.ListAsync("v"))[0];
            AssertBytes(Bytes(1, ObjectSize), await ReadAsync(clusters.Second, "v", oldest));
            await FailsAsync(ErrorCode.PermissionDenied, clusters.WithMirrorKey.Snapshots.RemoveAsync("v", [oldest]));
        });

    [Fact]
    public void Standbys_follow_a_swap_of_names_and_equal_names_in_two_pools_do_not_collide() =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            await world.CreateFilledAsync(2, 1, "w");
            await clusters.SendAsync("v");
            await clusters.SendAsync("w");
            await world.Pool.RenameAsync("v", "temporary");
            await world.Pool.RenameAsync("w", "v");
            await world.Pool.RenameAsync("temporary", "w");

            await FailsAsync(ErrorCode.VolumeExists, clusters.SendAsync("v"), "back up that volume first");
            await clusters.SendAsync("w");
            await clusters.SendAsync("v");
            AssertBytes(Bytes(2, ObjectSize), await ReadAsync(clusters.Second, "v"));
            AssertBytes(Bytes(1, ObjectSize), await ReadAsync(clusters.Second, "w"));

            VolumePool other = await world.AddPoolAsync("other");
            await other.CreateAsync("v", Block);
            await other.Mirrors.SynchronizeAsync("v", clusters.WithMirrorKey, "dr");
            await other.Mirrors.SynchronizeAsync("v", clusters.WithMirrorKey, "dr");
            Assert.Equal("other/v", (await clusters.Second.GetAsync("other.v")).MirrorSource);
        });

    [Fact]
    public void A_group_that_was_sent_in_part_is_promoted_at_the_instant_that_all_members_have() =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            await world.CreateFilledAsync(1, 1, "w");
            string common = (await SendGroupAsync(2))[0].Snapshot;

            // The second member is refused, while the first gets so far ahead that its rule no longer keeps the instant.
            await using (await clusters.Second.OpenAsync("w", readOnly: true))
            {
                for (byte value = 3; value < 6; value++)
                {
                    await world.DelayAsync(10);
                    await FailsAsync(ErrorCode.VolumeInUse, SendGroupAsync(value));
                }
            }

            Assert.Equal(2, (await clusters.ListAsync("v")).Length);
            await FailsAsync(
                ErrorCode.ConfirmationRequired,
                VolumeMirrors.PromoteGroupAsync([(clusters.Second, "w")], force: true),
                "remote/v is ahead"
            );
            IReadOnlyList<MirrorPromotion> promotions = await VolumeMirrors.PromoteGroupAsync(
                [(clusters.Second, "v"), (clusters.Second, "w")],
                force: true
            );

            Assert.Equal([common, ""], promotions.Select(static promotion => promotion.RolledBackTo));
            AssertBytes(Bytes(2, ObjectSize), await ReadAsync(clusters.Second, "v"));
            AssertBytes(Bytes(2, ObjectSize), await ReadAsync(clusters.Second, "w"));

            // The volumes have the value only while the wrapper creates the snapshot.
            Task<IReadOnlyList<MirrorResult>> SendGroupAsync(byte value)
            {
                MirrorOptions options = new()
                {
                    Retention = Rules("10s=1"),
                    AroundSnapshot = async (create, token) =>
                    {
                        await world.FillAsync(value, "v");
                        await world.FillAsync(value, "w");
                        await create(token);
                        await world.FillAsync(99, "w");
                    },
                };
                return VolumeMirrors.SynchronizeGroupAsync(
                    [(world.Pool, "v"), (world.Pool, "w")],
                    clusters.WithMirrorKey,
                    "dr",
                    options
                );
            }
        });

    [Theory]
    [InlineData("v")]
    [InlineData("v w")]
    [InlineData("w")]
    public void A_volume_that_was_sent_without_its_former_group_is_not_rolled_back_to_it(string promoted) =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            await world.CreateFilledAsync(1, 1, "w");
            await clusters.SendGroupAsync("daily=7");
            await world.FillAsync(2);
            await clusters.SendAsync("v", "daily=7");

            await FailsAsync(
                ErrorCode.ConfirmationRequired,
                clusters.PromoteAsync(promoted.Split(' ')),
                "remote/v has been backed up without this group"
            );

            await clusters.Second.Mirrors.PromoteAsync("v", force: true);
            AssertBytes(Bytes(2, ObjectSize), await ReadAsync(clusters.Second, "v"));
        });

    [Theory]
    [InlineData("10s=9", 2, 10)]
    [InlineData("10s=1", 3, 40)] // The rule leaves only one of the later snapshots.
    public void A_promotion_does_not_undo_several_rounds_that_one_member_has_missed(
        string rule,
        int rounds,
        int seconds
    ) =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            await world.CreateFilledAsync(1, 1, "w");
            await clusters.SendGroupAsync(rule);
            await world.FillAsync(2);
            await using (await clusters.Second.OpenAsync("w", readOnly: true))
            {
                for (int round = 0; round < rounds; round++)
                {
                    await world.DelayAsync(seconds);
                    await FailsAsync(ErrorCode.VolumeInUse, clusters.SendGroupAsync(rule));
                }
            }

            await FailsAsync(ErrorCode.ConfirmationRequired, clusters.PromoteAsync("v", "w"), "--ignore-group");

            AssertBytes(Bytes(2, ObjectSize), await ReadAsync(clusters.Second, "v"));
        });

    [Fact]
    public void A_promotion_that_must_roll_back_in_a_full_pool_is_refused_and_changes_nothing() =>
        Simulate(async world =>
        {
            Clusters clusters = await Clusters.CreateAsync(world);
            MirrorResult sent = await clusters.SendAsync("v");
            VolumeProcess killed = await world.AddHostAsync("killed");
            VolumePool remote = await VolumePool.OpenAsync(killed.Process.Client, "remote");
            await world.FillAsync(2);
            MirrorOptions options = new() { Progress = world.KillOnProgress(killed.Process) };
            killed.Process.Start(() => killed.Pool.Mirrors.SynchronizeAsync("v", remote, "dr", options));
            await world.DelayAsync(5);
            world.Cluster.Monitor.Propose(
                new Change
                {
                    PoolFull = new() { Pool = sent.Destination.PoolId, Full = true },
                }
            );
            await world.DelayAsync(1);

            await FailsAsync(ErrorCode.QuotaExceeded, clusters.Second.Mirrors.PromoteAsync("v", force: true), "quota");

            Assert.Equal(MirrorRole.Standby, (await clusters.Second.GetAsync("v")).MirrorRole);
        });

    private static SnapshotRule[] Rules(params string[] rules) => [.. rules.Select(SnapshotRule.Parse)];

    /// <param name="Second">The pool of the second cluster, as its administrator sees it.</param>
    /// <param name="WithMirrorKey">The same pool, as the first cluster sees it.</param>
    private sealed record Clusters(VolumePool First, VolumePool Second, VolumePool WithMirrorKey)
    {
        public static async Task<Clusters> CreateAsync(SimulatedVolumes world)
        {
            const string Profile = "profile volumes pool=remote";
            VolumePool second = await world.AddPoolAsync("remote");
            AuthAdd add = new()
            {
                Entity = "client.mirror",
                Caps = new() { Mon = $"{Profile}, profile volumes-backup pool=remote", Osd = Profile },
            };
            await world.RunAsync(new Command { AuthAdd = add });
            var process = world.Cluster.AddClient("client.mirror", host: "first");
            await world.CreateFilledAsync(1, 1);
            return new Clusters(world.Pool, second, await VolumePool.OpenAsync(process.Client, "remote"));
        }

        public Task<MirrorResult> SendAsync(string volume, params string[] rules) =>
            First.Mirrors.SynchronizeAsync(volume, WithMirrorKey, "dr", new() { Retention = Rules(rules) });

        /// <summary>Sends the volumes "v" and "w" as a group.</summary>
        public Task<IReadOnlyList<MirrorResult>> SendGroupAsync(string rule)
        {
            MirrorOptions options = new() { Retention = Rules(rule) };
            return VolumeMirrors.SynchronizeGroupAsync([(First, "v"), (First, "w")], WithMirrorKey, "dr", options);
        }

        public Task<IReadOnlyList<MirrorPromotion>> PromoteAsync(params string[] volumes) =>
            VolumeMirrors.PromoteGroupAsync([.. volumes.Select(name => (Second, (VolumeReference)name))], force: true);

        /// <summary>Returns the names of the snapshots of a standby, oldest first.</summary>
        public async Task<string[]> ListAsync(string volume) =>
            [.. (await Second.Snapshots.ListAsync(volume)).Select(static snapshot => snapshot.Name)];
    }
}
