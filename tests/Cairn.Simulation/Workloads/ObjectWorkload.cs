using System.Globalization;
using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Clients that write and read a small shared set of objects, so that they conflict. Every written value is unique, so a lost, repeated or
/// stale value is detected.
/// </summary>
/// <param name="LargeBytes">The size of the large objects, which span several recovery chunks. Every eighth object is large.</param>
public sealed record ObjectWorkload(int Clients, int Objects, int Outstanding, long ThinkMaxUs, int LargeBytes) : IWorkload
{
    /// <summary>
    /// The number of clients that only read, and do so frequently. One that is cut off together with an old primary would see stale data.
    /// </summary>
    public int Readers { get; init; }

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        for (int r = 0; r < Readers; r++)
        {
            var run = new ReaderDriver(this, simCluster, simCluster.AddClient(), random.Fork(), pool, untilUs);
            for (int i = 0; i < ReadsOutstanding; i++)
            {
                simCluster.Events.Schedule(random.NextInRange(0, 1_000_000), run.IssueNext);
            }
        }

        for (int c = 0; c < Clients; c++)
        {
            var run = new ClientDriver(this, simCluster, simCluster.AddClient(), random.Fork(), pool, untilUs);
            for (int i = 0; i < Outstanding; i++)
            {
                simCluster.Events.Schedule(random.NextInRange(0, 1_000_000), run.IssueNext);
            }
        }
    }

    private const int ReadsOutstanding = 4;
    private const int Parts = 5;
    private const int PartBytes = 6;

    public void Finish(SimCluster simCluster, long pool)
    {
        SimClient reader = simCluster.AddClient();
        for (int i = 0; i < Objects; i++)
        {
            reader.Submit(GetObjectId(pool, i), [new ReadOp(0, 0)], static _ => { });
        }
    }

    private static ObjectId GetObjectId(long pool, int index) =>
        new(pool, index % 5 == 0 ? "ns" : "", string.Create(CultureInfo.InvariantCulture, $"object-{index}"));

    private sealed class ReaderDriver(
        ObjectWorkload workload, SimCluster simCluster, SimClient client, SeededRandom random, long pool, long untilUs)
    {
        public void IssueNext()
        {
            if (simCluster.Events.NowUs < untilUs)
            {
                client.Submit(GetObjectId(pool, random.NextBelow(workload.Objects)), [new ReadOp(0, 0)], _ => simCluster.Events.Schedule(
                    random.NextInRange(0, 2 * workload.ThinkMaxUs), IssueNext));
            }
        }
    }

    private sealed class ClientDriver(
        ObjectWorkload workload, SimCluster simCluster, SimClient client, SeededRandom random, long pool, long untilUs)
    {
        private readonly Dictionary<int, ReadOnlyMemory<byte>> _lastRead = [];
        private int _values;

        public void IssueNext()
        {
            if (simCluster.Events.NowUs >= untilUs || !client.IsRunning)
            {
                return;
            }

            int index = random.NextBelow(workload.Objects);
            IReadOnlyList<ObjectOp> steps = ChooseSteps(index);
            client.Submit(GetObjectId(pool, index), steps, reply =>
            {
                if (reply.Status == OpStatus.Ok && steps is [ReadOp { Offset: 0, Length: 0 }] && reply.Results.Count == 1)
                {
                    _lastRead[index] = reply.Results[0].Data.ToArray();
                }

                simCluster.Events.Schedule(random.NextInRange(0, workload.ThinkMaxUs), IssueNext);
            });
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
                    return [new AppendOp(CreateValue(false))];
                case < 13:
                    return [new WriteOp((ulong)random.NextBelow(isLarge ? workload.LargeBytes : 24), CreateValue(false))];
                case 13:
                    // Append first, because zeroing beyond the end would change nothing.
                    return
                    [
                        new AppendOp(CreateValue(false)),
                        new ZeroOp((ulong)random.NextBelow(isLarge ? workload.LargeBytes : 24), (ulong)random.NextInRange(1, 24)),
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
                    return [new CompareExtentOp(0, _lastRead.GetValueOrDefault(index)), new WriteFullOp(CreateValue(isLarge))];
            }
        }

        /// <summary>
        /// Chooses disk-like I/O, in which several clients access different, occasionally overlapping parts of one object.
        /// </summary>
        private IReadOnlyList<ObjectOp> ChoosePartialSteps()
        {
            ulong offset = (ulong)random.NextBelow(Parts) * PartBytes;
            return random.NextBool(0.5)
                ? [new ReadOp(offset, (ulong)random.NextInRange(1, 2 * PartBytes))]
                : [new WriteOp(offset, CreateValue(false))];
        }

        private byte[] CreateValue(bool large)
        {
            byte[] value = Encoding.ASCII.GetBytes(
                string.Create(CultureInfo.InvariantCulture, $"{(char)('a' + (client.Number % 26))}{_values++};"));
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
