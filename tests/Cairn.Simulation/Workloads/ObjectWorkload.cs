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
    private const int ReadsOutstanding = 4;
    private const int Parts = 5;
    private const int PartBytes = 6;
    private const int OmapKeys = 24;
    private const int BurstWrites = 3;

    /// <summary>
    /// The range of the offsets in objects that are not large, and the most that one operation zeroes.
    /// </summary>
    private const int SmallBytes = 24;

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
            int outstanding = isReader ? ReadsOutstanding : Outstanding;
            for (int i = 0; i < outstanding; i++)
            {
                client.Start(() => driver.RunAsync(untilUs));
            }
        }
    }

    public void Finish(SimCluster simCluster, long pool)
    {
        ClientProcess reader = simCluster.AddClient();
        foreach (int index in Enumerable.Range(0, Objects))
        {
            reader.Start(() => ApplyAndRecordAsync(simCluster, reader, GetObjectId(pool, index), [new ReadOp(0, 0)]));
        }
    }

    /// <summary>Chooses changes to the omap of an object that exists, if its pool has omaps.</summary>
    internal static ObjectOp[] ChooseOmapSteps(SimCluster simCluster, SeededRandom random, byte[] value)
    {
        bool isErasureCoded = simCluster.Options.DataShards > 0;
        if (isErasureCoded)
        {
            return [];
        }

        string firstKey = PickOmapKey(random);
        string secondKey = PickOmapKey(random);
        string removedKey = PickOmapKey(random);
        return [new OmapSetOp([new(firstKey, value), new(secondKey, value)]), new OmapRemoveKeysOp([removedKey])];
    }

    /// <summary>
    /// Encodes a short value that identifies a write: a letter for the writer, and a sequence number.
    /// </summary>
    internal static byte[] EncodeValue(int writer, int sequence)
    {
        char letter = (char)('a' + (writer % 26));
        return Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{letter}{sequence};"));
    }

    private static string PickOmapKey(SeededRandom random) => $"k{random.NextBelow(OmapKeys)}";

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

    private static ObjectId GetObjectId(long pool, int index)
    {
        string nspace = index % 5 == 0 ? "ns" : "";
        return new ObjectId(pool, nspace, string.Create(CultureInfo.InvariantCulture, $"object-{index}"));
    }

    /// <summary>Chooses and runs the operations of one client.</summary>
    private sealed class ClientDriver(
        ObjectWorkload workload,
        SimCluster simCluster,
        ClientProcess client,
        SeededRandom random,
        long pool,
        bool isReader
    )
    {
        /// <summary>The content that each object had when this client last read all of it.</summary>
        private readonly Dictionary<int, ReadOnlyMemory<byte>> _lastRead = [];

        private int _values;

        public async Task RunAsync(long untilUs)
        {
            await client.DelayAsync(random.NextInRange(0, 1_000_000));
            while (simCluster.Events.NowUs < untilUs && !client.Client.Map.IsPoolRemoved(pool))
            {
                int index = random.NextBelow(workload.Objects);
                MaybeStartBurst(index);

                IReadOnlyList<ObjectOp> steps = isReader ? [new ReadOp(0, 0)] : ChooseSteps(index);
                OsdOpReply reply = await ApplyAndRecordAsync(simCluster, client, GetObjectId(pool, index), steps);
                if (reply.Status == OpStatus.Blocklisted)
                {
                    return;
                }

                bool readsWholeObject = steps.Count == 1 && steps[0] is ReadOp { Offset: 0, Length: 0 };
                if (readsWholeObject && reply.Status == OpStatus.Ok && reply.Results.Count == 1)
                {
                    _lastRead[index] = reply.Results[0].Data;
                }

                long thinkMaxUs = isReader ? 2 * workload.ThinkMaxUs : workload.ThinkMaxUs;
                await client.DelayAsync(random.NextInRange(0, thinkMaxUs));
            }
        }

        private static bool IsDiskLike(int index) => index % 4 == 2;

        /// <summary>Sometimes starts several overlapping writes at once, which an erasure-coded PG then merges.</summary>
        private void MaybeStartBurst(int index)
        {
            bool isErasureCoded = simCluster.Options.DataShards > 0;
            if (isReader || !isErasureCoded || !IsDiskLike(index) || !random.NextBool(0.25))
            {
                return;
            }

            for (int i = 0; i < BurstWrites; i++)
            {
                var write = new WriteOp((ulong)random.NextBelow(Parts * PartBytes), CreateValue());
                client.Start(() => ApplyAndRecordAsync(simCluster, client, GetObjectId(pool, index), [write]));
            }
        }

        private IReadOnlyList<ObjectOp> ChooseSteps(int index)
        {
            if (IsDiskLike(index) && !random.NextBool(0.1))
            {
                return ChoosePartialSteps();
            }

            bool isLarge = index % 8 == 7;
            return random.NextBelow(20) switch
            {
                < 6 => [new ReadOp(0, 0)],
                < 9 => [WriteFull()],
                < 12 => [Append(), .. ChooseOmapSteps(simCluster, random, CreateValue())],
                12 => [new WriteOp(PickOffset(), CreateValue())],

                // The append comes first, because zeroing beyond the end would change nothing.
                13 => [Append(), new ZeroOp(PickOffset(), (ulong)random.NextInRange(1, SmallBytes))],
                14 => [new TruncateOp(PickOffset())],
                15 => [new RemoveOp()],
                16 => [new SetXattrOp("mark", CreateValue()), Append()],
                17 => [new GetXattrOp("mark")],
                18 => [new CreateOp(Exclusive: true), WriteFull()],
                _ => [new CompareExtentOp(0, _lastRead.GetValueOrDefault(index)), WriteFull()],
            };

            ulong PickOffset() => (ulong)random.NextBelow(isLarge ? workload.LargeBytes : SmallBytes);

            WriteFullOp WriteFull() => new(isLarge ? CreateLargeValue() : CreateValue());

            AppendOp Append() => new(CreateValue());
        }

        /// <summary>
        /// Chooses disk-like I/O, in which several clients access different, occasionally overlapping parts of one
        /// object.
        /// </summary>
        private IReadOnlyList<ObjectOp> ChoosePartialSteps()
        {
            ulong offset = (ulong)random.NextBelow(Parts) * PartBytes;
            if (random.NextBool(0.5))
            {
                ulong length = (ulong)random.NextInRange(1, 2 * PartBytes);
                return [new ReadOp(offset, length)];
            }

            var write = new WriteOp(offset, CreateValue());
            ObjectOp[] omapSteps = random.NextBool(0.1) ? ChooseOmapSteps(simCluster, random, CreateValue()) : [];
            return [write, .. omapSteps];
        }

        private byte[] CreateValue()
        {
            byte[] value = EncodeValue(client.Number, _values);
            _values++;
            return value;
        }

        /// <summary>Creates the content of a large object, by repeating a new value.</summary>
        private byte[] CreateLargeValue()
        {
            byte[] value = CreateValue();
            byte[] all = new byte[workload.LargeBytes];
            for (int i = 0; i < all.Length; i += value.Length)
            {
                value.AsSpan(0, Math.Min(value.Length, all.Length - i)).CopyTo(all.AsSpan(i));
            }

            return all;
        }
    }
}
