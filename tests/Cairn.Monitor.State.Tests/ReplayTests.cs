using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Tests.Volumes;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// Replays logs recorded at each feature level and compares the maps and volumes. If a code change breaks this test,
/// the change needs a new level in <see cref="FeatureLevel"/>.
/// </summary>
public sealed class ReplayTests
{
    private static readonly string Vectors = Path.Combine(AppContext.BaseDirectory, "Vectors");

    // The log of the latest level may be recorded again until that level is released.
    public static TheoryData<uint> FeatureLevels => [.. new[] { FeatureLevel.Oldest, FeatureLevel.Latest }.Distinct()];

    [Theory]
    [MemberData(nameof(FeatureLevels))]
    public void A_recorded_log_produces_the_same_epochs_as_in_the_release_that_wrote_it(uint level)
    {
        string path = Path.Combine(Vectors, $"level{level}.log");
        if (!File.Exists(path))
        {
            Record(path, level);
            Assert.Fail(
                $"the log for this feature level was missing; add the newly recorded {path} and its epochs file to the repository"
            );
        }

        AssertReplay(path);
    }

    /// <summary>
    /// Release 0.1 recorded this log: random commands at level 3, and then before and after the OSDs report their
    /// level.
    /// </summary>
    [Fact]
    public void The_log_of_a_cluster_that_was_created_while_a_monitor_was_silent_produces_the_same_epochs() =>
        AssertReplay(Path.Combine(Vectors, "provisional.log"));

    private static void AssertReplay(string path)
    {
        using FileStream log = File.OpenRead(path);
        MonitorState state = MonitorState.Empty;
        foreach (string expected in File.ReadLines(Path.ChangeExtension(path, "epochs")))
        {
            LogEntry entry = LogEntry.Parser.ParseDelimitedFrom(log);
            state = ApplyEntry(state, entry);
            string actual = Describe(state);
            if (actual != expected)
            {
                Assert.Fail($"expected {expected}, but got {actual} after {entry}");
            }
        }

        Assert.Equal(log.Length, log.Position);
    }

    private static void Record(string path, uint level)
    {
        using FileStream log = File.Create(path);
        StringBuilder epochs = new();
        for (int seed = 1; seed <= 8; seed++)
        {
            World world = World.WithOsds(8, perHost: 2, logFeatureLevel: level);
            if (seed % 2 == 0)
            {
                world.CreateErasurePool("p0", 2, 1);
            }
            else
            {
                world.CreatePool("p0", pgNum: 32);
            }

            GenerateHistory(world, new Random(seed));
            RecordStates(world);
        }

        for (int seed = 1; seed <= 3; seed++)
        {
            CatalogWorld catalog = new(CatalogWorld.CreateCluster(level));
            RandomVolumeCommands commands = new(catalog, new Random(seed));
            for (int i = 0; i < 500; i++)
            {
                commands.Step();
            }

            RecordStates(catalog.World);
        }

        World encrypted = World.WithOsds(4, logFeatureLevel: level);
        GenerateEncryptionHistory(encrypted, new Random(1));
        RecordStates(encrypted);

        File.WriteAllText(Path.ChangeExtension(path, "epochs"), epochs.ToString());

        void RecordStates(World world)
        {
            MonitorState state = MonitorState.Empty;
            foreach (LogEntry entry in world.Log)
            {
                entry.WriteDelimitedTo(log);
                state = ApplyEntry(state, entry);
                epochs.AppendLine(Describe(state));
            }
        }
    }

    // A log contains several clusters, one after the other.
    private static MonitorState ApplyEntry(MonitorState state, LogEntry entry) =>
        (entry.Changes[0].Genesis is null ? state : MonitorState.Empty).Apply(entry).State;

    /// <summary>
    /// Hashes the map and the rest of the state. Cached results are left out, because their messages may be reworded.
    /// </summary>
    private static string Describe(MonitorState state)
    {
        MonitorSnapshot rest = MonitorSnapshot.Parser.ParseFrom(MonitorStateCodec.Encode(state));
        rest.Commands.Clear();
        rest.Deltas.Clear();
        foreach (SessionRecord session in rest.Sessions?.Entities.SelectMany(static e => e.Sessions) ?? [])
        {
            session.Result = null;
        }

        return string.Create(
            CultureInfo.InvariantCulture,
            $"{state.Epoch.Value} {Hash(state.Map!.Encode())} {Hash(rest.ToByteArray())}"
        );
    }

    private static string Hash(ReadOnlySpan<byte> bytes) => Convert.ToHexStringLower(SHA256.HashData(bytes))[..16];

    private static void GenerateHistory(World world, Random random)
    {
        ulong incarnation = 10;
        for (int i = 0; i < 60; i++)
        {
            world.NowMs += random.Next(5000);
            Change change = random.Next(10) switch
            {
                0 => world.Change(
                    new Command
                    {
                        BlocklistAdd = new BlocklistAdd { Entity = random.Next(2) == 0 ? "backup" : "client.backup" },
                    }
                ),
                1 => world.Change(
                    new Command
                    {
                        CrushMove = new CrushMove
                        {
                            Item = $"host{random.Next(4)}",
                            Location =
                            {
                                new CrushLocation { Type = "rack", Name = $"rack{random.Next(3)}" },
                                new CrushLocation { Type = "root", Name = random.Next(2) == 0 ? "default" : "other" },
                            },
                        },
                    }
                ),
                2 => world.Change(
                    new Command
                    {
                        UpmapPlan = UpmapBalancer.ComputePlan(world.Map, [1], maxMoves: 10).ToCommand(world.Map),
                    }
                ),
                3 or 4 => CreatePgTempChange(world, random),
                5 => new Change
                {
                    OsdMarkOut = new OsdMarkOut
                    {
                        Osd = random.Next(8),
                        DownAt = world.Map.GetOsd(new OsdId(random.Next(8)))?.DownAt.Value ?? 0,
                    },
                },
                6 or 7 => RandomCommandTests.CreateRandomDaemonChange(random, world, ref incarnation),
                _ => world.Change(RandomCommandTests.CreateRandomCommand(random)),
            };
            world.Apply(change);
        }
    }

    private static void GenerateEncryptionHistory(World world, Random random)
    {
        world.MarkDown(3);
        for (int i = 0; i < 200; i++)
        {
            int osd = random.Next(5);
            ByteString value = ByteString.CopyFrom((byte)random.Next(2));
            Secret secret = new()
            {
                Owner = osd == 4 ? "client.admin" : $"osd.{osd}",
                Name = $"{new DiskKeyName(World.GetUuid(osd), world.Map.Encryption.KeyEpoch)}",
                Value = value,
            };
            world.Command(
                random.Next(10) switch
                {
                    0 when i > 180 => new()
                    {
                        HostRevoke = new() { Host = $"host{osd}", Confirm = true },
                    },
                    0 => new()
                    {
                        EncryptionSet = new() { RecoveryKey = value, ReplacedKey = ByteString.CopyFrom((byte)osd) },
                    },
                    1 => new() { EncryptionSet = new() { ConfirmedRecoveryKey = value } },
                    2 => new()
                    {
                        EncryptionSet = osd < 2 ? new() { EncryptNewOsds = osd == 0 } : new() { Rotate = true },
                    },
                    3 => new() { EncryptionSet = new() { Mode = (Maps.Wire.ConnectionMode)osd } },
                    4 when i > 150 => new()
                    {
                        OsdDestroy = new() { Osd = 3, Confirm = true },
                    },
                    4 or 5 => new() { SecretRemove = secret },
                    _ => new() { SecretPut = secret },
                }
            );
        }
    }

    private static Change CreatePgTempChange(World world, Random random)
    {
        int osd = random.Next(8);
        PgTempRequest request = new() { Osd = osd, UpFrom = world.Map.GetOsd(new OsdId(osd))?.UpFrom.Value ?? 0 };
        PgTempRequest.Types.Entry entry = new() { Pool = 1, Seed = (uint)random.Next(8) };
        entry.Acting.AddRange(Enumerable.Range(0, 8).OrderBy(_ => random.Next()).Take(1 + random.Next(3)));
        request.Entries.Add(entry);
        return new Change { PgTemp = request };
    }
}
