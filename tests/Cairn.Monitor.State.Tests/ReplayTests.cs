using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// Logs that programs of each version of the rules wrote, and what they made of them. If a change of the code turns this red, the change
/// needs a new version in <see cref="Rules"/>.
/// </summary>
public sealed class ReplayTests
{
    private static readonly string Vectors = Path.Combine(AppContext.BaseDirectory, "Vectors");

    // That of the newest version is recorded when the next one is begun: until it is released, what it means may change.
    public static TheoryData<uint> Versions => [.. Enumerable.Range(0, (int)Rules.Newest).Select(static v => (uint)v)];

    [Theory]
    [MemberData(nameof(Versions))]
    public void A_log_gives_the_epochs_that_it_gave_to_the_program_that_wrote_it(uint rules)
    {
        string path = Path.Combine(Vectors, $"rules{rules}.log");
        if (!File.Exists(path))
        {
            Record(path, rules);
            Assert.Fail($"no log of this version was there: {path} and its epochs are to be added to the sources");
        }

        using FileStream log = File.OpenRead(path);
        MonitorState state = MonitorState.Empty;
        foreach (string expected in File.ReadLines(Path.ChangeExtension(path, "epochs")))
        {
            state = Next(state, LogEntry.Parser.ParseDelimitedFrom(log));
            Assert.Equal(expected, Describe(state));
        }

        Assert.Equal(log.Length, log.Position);
    }

    private static void Record(string path, uint rules)
    {
        using FileStream log = File.Create(path);
        StringBuilder epochs = new();
        for (int seed = 1; seed <= 8; seed++)
        {
            World world = World.WithOsds(8, perHost: 2, logRules: rules);
            Play(world, new Random(seed));
            MonitorState state = MonitorState.Empty;
            foreach (LogEntry entry in world.Log)
            {
                entry.WriteDelimitedTo(log);
                state = Next(state, entry);
                epochs.AppendLine(Describe(state));
            }
        }

        File.WriteAllText(Path.ChangeExtension(path, "epochs"), epochs.ToString());
    }

    // There are several clusters in a log, one after the other.
    private static MonitorState Next(MonitorState state, LogEntry entry) =>
        (entry.Changes[0].Genesis is null ? state : MonitorState.Empty).Apply(entry).State;

    private static string Describe(MonitorState state) =>
        string.Create(
            CultureInfo.InvariantCulture, $"{state.Epoch.Value} {Convert.ToHexStringLower(SHA256.HashData(state.Map!.Encode()))[..16]}");

    private static void Play(World world, Random random)
    {
        world.CreatePool("p0", pgNum: 32);
        ulong incarnation = 10;
        for (int i = 0; i < 60; i++)
        {
            world.NowMs += random.Next(5000);
            Change change = random.Next(10) switch
            {
                0 => world.Change(
                    new Command { BlocklistAdd = new BlocklistAdd { Who = random.Next(2) == 0 ? "backup" : "client.backup" } }),
                1 => world.Change(new Command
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
                }),
                2 => world.Change(new Command { UpmapPlan = UpmapBalancer.Propose(world.Map, [1], maxMoves: 10).ToCommand(world.Map) }),
                3 or 4 => PgTemp(world, random),
                5 => new Change
                {
                    OsdMarkOut =
                        new OsdMarkOut { Osd = random.Next(8), DownAt = world.Map.Osd(new OsdId(random.Next(8)))?.DownAt.Value ?? 0 },
                },
                6 or 7 => AnyCommandTests.AnyDaemonChange(random, world, ref incarnation),
                _ => world.Change(AnyCommandTests.AnyCommand(random)),
            };
            world.Apply(change);
        }
    }

    private static Change PgTemp(World world, Random random)
    {
        int osd = random.Next(8);
        PgTempRequest request = new() { Osd = osd, UpFrom = world.Map.Osd(new OsdId(osd))?.UpFrom.Value ?? 0 };
        PgTempRequest.Types.Entry entry = new() { Pool = 1, Seed = (uint)random.Next(8) };
        entry.Acting.AddRange(Enumerable.Range(0, 8).OrderBy(_ => random.Next()).Take(1 + random.Next(3)));
        request.Entries.Add(entry);
        return new Change { PgTemp = request };
    }
}
