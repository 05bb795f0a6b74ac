using System.Globalization;
using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Clients that write and read a small shared set of objects, so that they conflict. Every written value is unique, so
/// a lost, repeated or stale value is detected.
/// </summary>
/// <param name="LargeBytes">
/// The size of the large objects, which span several recovery chunks. Every eighth object is large.
/// </param>
public sealed record ObjectWorkload(int Clients, int Objects, int Outstanding, long ThinkMaxUs, int LargeBytes)
    : IWorkload
{
    /// <summary>
    /// The number of clients that only read, and do so frequently. One that is cut off together with an old primary
    /// would see stale data.
    /// </summary>
    public int Readers { get; init; }

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        for (int c = 0; c < Readers + Clients; c++)
        {
            ClientProcess client = simCluster.AddClient();
            bool isReader = c < Readers;
            var driver = new ClientDriver(this, simCluster, client, random.Fork(), pool, isReader);
            for (int i = 0; i < (isReader ? ReadsOutstanding : Outstanding); i++)
            {
                client.Start(() => driver.RunAsync(untilUs));
            }
        }
    }

    private const int ReadsOutstanding = 4;
    private const int Parts = 5;
    private const int PartBytes = 6;

    public void Finish(SimCluster simCluster, long pool)
    {
        ClientProcess reader = simCluster.AddClient();
        foreach (int index in Enumerable.Range(0, Objects))
        {
            reader.Start(() => ApplyAndRecordAsync(simCluster, reader, GetObjectId(pool, index), [new ReadOp(0, 0)]));
        }
    }

    /// <summary>Chooses changes to the omap of an object that exists, if its pool has omaps.</summary>
    internal static ObjectOp[] ChooseOmapSteps(SimCluster simCluster, SeededRandom random, byte[] value) =>
        simCluster.Options.DataShards > 0
            ? []
            :
            [
                new OmapSetOp([new($"k{random.NextBelow(24)}", value), new($"k{random.NextBelow(24)}", value)]),
                new OmapRemoveKeysOp([$"k{random.NextBelow(24)}"]),
            ];

    private static async Task<OsdOpReply> ApplyAndRecordAsync(
        SimCluster simCluster,
        ClientProcess client,
        ObjectId target,
        IReadOnlyList<ObjectOp> steps
    )
    {
        Operation operation = simCluster.Operations.RecordInvocation(client.Number, target, steps);
        OsdOpReply reply = await client.ApplyAsync(target, steps);
        if (!reply.IsInterrupted())
        {
            simCluster.Operations.RecordReply(operation, reply);
        }

        if (simCluster.Log.IsEnabled)
        {
            simCluster.Trace($"{client.Address}: {OperationFormatter.Format(operation)}");
        }

        return reply;
    }

    private static ObjectId GetObjectId(long pool, int index) =>
        new(pool, index % 5 == 0 ? "ns" : "", string.Create(CultureInfo.InvariantCulture, $"object-{index}"));

    private sealed class ClientDriver(
        ObjectWorkload workload,
        SimCluster simCluster,
        ClientProcess client,
        SeededRandom random,
        long pool,
        bool isReader
    )
    {
        private readonly Dictionary<int, ReadOnlyMemory<byte>> _lastRead = [];
        private int _values;

        public async Task RunAsync(long untilUs)
        {
            await client.DelayAsync(random.NextInRange(0, 1_000_000));
            while (simCluster.Events.NowUs < untilUs && !client.Client.Map.IsPoolRemoved(pool))
            {
                int index = random.NextBelow(workload.Objects);
                IReadOnlyList<ObjectOp> steps = isReader ? [new ReadOp(0, 0)] : ChooseSteps(index);
                OsdOpReply reply = await ApplyAndRecordAsync(simCluster, client, GetObjectId(pool, index), steps);
                if (reply.Status == OpStatus.Blocklisted)
                {
                    return;
                }

                if (
                    reply.Status == OpStatus.Ok
                    && steps is [ReadOp { Offset: 0, Length: 0 }]
                    && reply.Results.Count == 1
                )
                {
                    _lastRead[index] = reply.Results[0].Data;
                }

                await client.DelayAsync(random.NextInRange(0, (isReader ? 2 : 1) * workload.ThinkMaxUs));
            }
        }

        private IReadOnlyList<ObjectOp> ChooseSteps(int index)
        {
            if (index % 4 == 2 && !random.NextBool(0.1))
            {
                return ChoosePartialSteps();
            }

            bool isLarge = index % 8 == 7;
            switch (random.NextBelow(20))
            {
                case < 6:
                    return [new ReadOp(0, 0)];
                case < 9:
                    return [new WriteFullOp(CreateValue(isLarge))];
                case < 12:
                    return
                    [
                        new AppendOp(CreateValue(false)),
                        .. ChooseOmapSteps(simCluster, random, CreateValue(false)),
                    ];
                case < 13:
                    return
                    [
                        new WriteOp((ulong)random.NextBelow(isLarge ? workload.LargeBytes : 24), CreateValue(false)),
                    ];
                case 13:
                    // Append first, because zeroing beyond the end would change nothing.
                    return
                    [
                        new AppendOp(CreateValue(false)),
                        new ZeroOp(
                            (ulong)random.NextBelow(isLarge ? workload.LargeBytes : 24),
                            (ulong)random.NextInRange(1, 24)
                        ),
                    ];
                case 14:
                    return [new TruncateOp((ulong)random.NextBelow(isLarge ? workload.LargeBytes : 24))];
                case 15:
                    return [new RemoveOp()];
                case 16:
                    return [new SetXattrOp("mark", CreateValue(false)), new AppendOp(CreateValue(false))];
                case 17:
                    return [new GetXattrOp("mark")];
                case 18:
                    return [new CreateOp(Exclusive: true), new WriteFullOp(CreateValue(isLarge))];
                default:
                    return
                    [
                        new CompareExtentOp(0, _lastRead.GetValueOrDefault(index)),
                        new WriteFullOp(CreateValue(isLarge)),
                    ];
            }
        }

        /// <summary>
        /// Chooses disk-like I/O, in which several clients access different, occasionally overlapping parts of one
        /// object.
        /// </summary>
        private IReadOnlyList<ObjectOp> ChoosePartialSteps()
        {
            ulong offset = (ulong)random.NextBelow(Parts) * PartBytes;
            return random.NextBool(0.5)
                ? [new ReadOp(offset, (ulong)random.NextInRange(1, 2 * PartBytes))]
                :
                [
                    new WriteOp(offset, CreateValue(false)),
                    .. random.NextBool(0.1) ? ChooseOmapSteps(simCluster, random, CreateValue(false)) : [],
                ];
        }

        private byte[] CreateValue(bool large)
        {
            byte[] value = Encoding.ASCII.GetBytes(
                string.Create(CultureInfo.InvariantCulture, $"{(char)('a' + (client.Number % 26))}{_values++};")
            );
            if (!large)
            {
                return value;
            }

            byte[] all = new byte[workload.LargeBytes];
            for (int i = 0; i < all.Length; i += value.Length)
            {
                value.AsSpan(0, Math.Min(value.Length, all.Length - i)).CopyTo(all.AsSpan(i));
            }

            return all;
        }
    }
}
