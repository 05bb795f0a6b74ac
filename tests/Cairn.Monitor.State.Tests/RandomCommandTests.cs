using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;
using CsCheck;
using Google.Protobuf;
using Google.Protobuf.Reflection;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// Tests commands of every kind with random fields, many at their limits. A command that throws would stop every
/// monitor, and again on each restart, because it is in the log.
/// </summary>
public sealed class RandomCommandTests
{
    private static readonly string[] Names =
    [
        "",
        "p0",
        "p1",
        "default",
        "host0",
        "host1",
        "host2",
        "rack1",
        "root",
        "host",
        "rack",
        "osd",
        "osd.0",
        "osd.3",
        "osd.99",
        "default~ssd",
        "ssd",
        "hdd",
        "replicated_rule",
        "r1",
        "client.admin",
        "client.x",
        "allow *",
        "allow r",
        "noout",
        "full",
        "1.0",
        "1.7",
        "2.3",
        "1.ffffffff",
        "size",
        "min_size",
        "pg_num",
        "pgp_num",
        "crush_rule",
        "quota_max_bytes",
        "3",
        "2",
        "1",
        "64",
        "100",
        "4294967295",
        "-1",
        "true",
        "legacy",
        "optimal",
        "choose_total_tries",
        "straw_calc_version",
        "chooseleaf_vary_r",
        "bucket",
        "a b",
        "é\0",
        "osd_max_backfills",
    ];

    private static readonly int[] Ints =
    [
        0,
        1,
        2,
        3,
        5,
        7,
        8,
        9,
        64,
        -1,
        -2,
        -3,
        int.MaxValue,
        int.MinValue,
        9_999,
        10_000,
        1_000_000,
    ];
    private static readonly double[] Doubles =
    [
        0,
        1,
        0.5,
        1e-9,
        0.9999999,
        2,
        10_000,
        65_535,
        1e300,
        -1,
        -0.0,
        double.NaN,
        double.PositiveInfinity,
        double.NegativeInfinity,
    ];

    [Fact]
    public void No_command_with_random_fields_corrupts_the_state() =>
        Gen.Int[0, 1_000_000].Sample(RunRandomHistory, iter: 40, threads: 1);

    private static void RunRandomHistory(int seed)
    {
        Random random = new(seed);
        World world = World.WithOsds(8, perHost: 2);
        world.CreatePool("p0");
        ulong incarnation = 10;
        for (int i = 0; i < 60; i++)
        {
            Change[] changes = new Change[random.Next(1, 4)];
            for (int n = 0; n < changes.Length; n++)
            {
                changes[n] =
                    random.Next(6) == 0
                        ? CreateRandomDaemonChange(random, world, ref incarnation)
                        : world.Change(CreateRandomCommand(random));
            }

            Epoch before = world.Map.Epoch;
            world.Apply(changes);
            if (world.Map.Epoch != before)
            {
                AssertIsUsable(world.Map);
            }
        }

        byte[] snapshot = MonitorStateCodec.Encode(world.State);
        Assert.Equal(snapshot, MonitorStateCodec.Encode(MonitorStateCodec.Decode(snapshot)));
    }

    /// <summary>Throws if the map cannot be decoded, or cannot map the first PGs of each pool.</summary>
    private static void AssertIsUsable(OsdMap map)
    {
        OsdMap.Decode(map.Encode());
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint pg = 0; pg < Math.Min(pool.PgNum, 16); pg++)
            {
                map.MapPg(new PgId(pool.Id, pg));
            }
        }
    }

    internal static Change CreateRandomDaemonChange(Random random, World world, ref ulong incarnation)
    {
        int osd = random.Next(9);
        if (random.Next(2) == 0)
        {
            return new Change
            {
                OsdMarkDown = new OsdMarkDown
                {
                    Osd = osd,
                    UpFrom = world.Map.GetOsd(new OsdId(osd))?.UpFrom.Value ?? 0,
                },
            };
        }

        OsdBooted boot = World.CreateBoot(osd, incarnation++, Names[random.Next(Names.Length)]);
        boot.CrushWeight = Doubles[random.Next(Doubles.Length)];
        boot.DeviceClass = Names[random.Next(Names.Length)];
        return new Change { OsdBooted = boot };
    }

    internal static Command CreateRandomCommand(Random random)
    {
        IList<FieldDescriptor> actions = Command.Descriptor.Oneofs[0].Fields;
        Command command = new();
        FieldDescriptor action = actions[random.Next(actions.Count)];
        action.Accessor.SetValue(command, CreateRandomMessage(random, action.MessageType));
        return command;
    }

    private static IMessage CreateRandomMessage(Random random, MessageDescriptor type)
    {
        IMessage message = type.Parser.ParseFrom(ByteString.Empty);
        foreach (FieldDescriptor field in type.Fields.InDeclarationOrder())
        {
            if (field.IsRepeated)
            {
                System.Collections.IList list = (System.Collections.IList)field.Accessor.GetValue(message);
                for (int n = random.Next(4); n > 0; n--)
                {
                    list.Add(CreateRandomValue(random, field));
                }
            }
            else if (random.Next(8) > 0)
            {
                field.Accessor.SetValue(message, CreateRandomValue(random, field));
            }
        }

        return message;
    }

    // Usually pick a plausible value for the field, because a command that is rejected immediately exercises little
    // code.
    private static string CreateRandomText(Random random, string field)
    {
        string[] fit = field switch
        {
            "pool" => ["p0", "p1", ""],
            "pg" => ["1.0", "1.7", "1.3", "2.0"],
            "type" or "failure_domain" => ["host", "rack", "root", "osd"],
            "item" or "bucket" or "source" or "target" or "ancestor" or "root" =>
            [
                "default",
                "host0",
                "host1",
                "rack1",
                "rack2",
                "osd.0",
                "osd.3",
            ],
            "device_class" => ["ssd", "hdd", ""],
            "crush_rule" => ["", "r1", "replicated_rule"],
            "variable" => ["size", "min_size", "pg_num", "pgp_num", "crush_rule"],
            "value" => ["1", "2", "3", "4", "8", "16", "r1"],
            "name" or "new_name" =>
            [
                "p0",
                "p1",
                "rack1",
                "rack2",
                "host0",
                "host5",
                "default",
                "r1",
                "ssd",
                "choose_total_tries",
                "osd.1",
            ],
            _ => Names,
        };
        return random.Next(4) == 0 ? Names[random.Next(Names.Length)] : fit[random.Next(fit.Length)];
    }

    private static object CreateRandomValue(Random random, FieldDescriptor field) =>
        field.FieldType switch
        {
            FieldType.String => CreateRandomText(random, field.Name),
            FieldType.Bytes => WireGuid.Write(World.GetUuid(random.Next(12))),
            FieldType.Bool => random.Next(2) == 0,
            FieldType.Double => Doubles[random.Next(Doubles.Length)],
            FieldType.Int32 => random.Next(4) > 0 ? random.Next(8) : Ints[random.Next(Ints.Length)],
            FieldType.Int64 => (long)random.Next(4),
            FieldType.UInt32 => (uint)Ints[random.Next(Ints.Length)],
            FieldType.UInt64 or FieldType.Fixed64 => (ulong)Ints[random.Next(Ints.Length)],
            FieldType.Enum => random.Next(3),
            FieldType.Message => CreateRandomMessage(random, field.MessageType),
            _ => throw new NotSupportedException($"{field.FieldType}"),
        };
}
