using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Chance;
using Cairn.Simulation.Cluster;
using static Cairn.Simulation.Workloads.CloneModel;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// One process with one volume, which may be a clone. It sends the steps that <c>Volume.Clones.cs</c> of the library sends: that code
/// runs on tasks and can't be simulated itself, so whoever changes it there changes it here.
/// </summary>
internal sealed class CloneHost(World world, SeededRandom random, ClonedVolumes all, CloneModel volume, SimClient client, long untilUs)
{
    private const int Outstanding = 2;
    private const long ThinkMaxUs = 900_000;
    private const long RestMaxUs = 800_000;
    private const long RetryUs = 500_000;

    /// <summary>As it was when the volume was opened: the process does not forget its parent.</summary>
    private readonly Origin? _parent = volume.Parent;

    private readonly HashSet<int> _mayExist = [];
    private readonly HashSet<int> _own = [];
    private readonly HashSet<int> _parentHas = [];
    private readonly HashSet<int> _changingBlocks = [];

    /// <summary>Objects that are being brought up, each with those who wait for that.</summary>
    private readonly Dictionary<int, List<Action>> _bringingUp = [];

    private bool _isOpen;

    public SimClient Client => client;

    public CloneModel Volume => volume;

    /// <summary>Nothing can change what the volume shows, neither of this process nor of one before it.</summary>
    public bool IsQuiet => _isOpen && _changingBlocks.Count == 0;

    /// <summary>Takes the volume over, and uses it until the process is killed.</summary>
    public void Open()
    {
        if (!client.IsRunning || world.Events.NowUs >= untilUs)
        {
            return;
        }

        client.Command(TakeOver.Ask(volume.Id, client.Map.Epoch, client.Entity, client.Identity, "", share: false), result =>
        {
            if (result.Status != CommandStatus.Ok)
            {
                Later(RetryUs, Open);
                return;
            }

            var epoch = new Epoch(result.Epoch);
            Find(epoch, volume, ObjectId.Head, _mayExist, _parent is null
                ? Begin
                : () => Find(epoch, _parent.Volume, _parent.Snapshot, _parentHas, Begin));
        });
    }

    /// <summary>Reads everything as somebody who does not hold the volume, and so knows nothing of what exists.</summary>
    public void ReadAll()
    {
        for (int index = 0; index < volume.Names.Count; index++)
        {
            _mayExist.Add(index);
            _parentHas.UnionWith(_parent is null ? [] : [index]);
            Read(index, static () => { });
        }
    }

    /// <summary>Asks every PG which objects it has: for the volume's own that is also the barrier of the take-over.</summary>
    private void Find(Epoch epoch, CloneModel of, ulong snapshot, HashSet<int> found, Action then)
    {
        void Again() => Find(epoch, of, snapshot, found, then);
        PgId[] pgs = [.. TakeOver.PgsToAnswer(client.Map, of.Id.Pool)];
        if (client.Map.Epoch < epoch || pgs.Length == 0)
        {
            Later(50_000, Again);
            return;
        }

        int left = pgs.Length;
        foreach (PgId pg in pgs)
        {
            client.Ask(pg, new FindObjectsOp(of.Id.Name, of.Names) { Snapshot = snapshot }, reply =>
            {
                if (reply.Status != OpStatus.Ok)
                {
                    all.TellRefused($"the search in pg {pg} for objects of {of.Id}", reply);
                    return;
                }

                byte[] bits = reply.Results[0].Data.ToArray();
                found.UnionWith(Enumerable.Range(0, of.Names.Count).Where(i => (bits[i / 8] & (1 << (i % 8))) != 0));
                if (--left == 0)
                {
                    // If PGs split meanwhile, some objects may have been told of by nobody.
                    (TakeOver.PgsToAnswer(client.Map, of.Id.Pool).Count() == pgs.Length ? then : Again)();
                }
            });
        }
    }

    private void Begin()
    {
        _isOpen = true;
        for (int i = 0; i < Outstanding; i++)
        {
            Next();
        }

        if (_parent is not null)
        {
            MakeIndependent(0);
        }
    }

    private void Next()
    {
        if (world.Events.NowUs < untilUs)
        {
            Use(random.Below(volume.Names.Count), () => Later(random.Between(0, ThinkMaxUs), Next));
        }
    }

    /// <summary>Brings up one object after the other, and then leaves the parent.</summary>
    private void MakeIndependent(int index)
    {
        if (index == volume.Names.Count)
        {
            volume.Parent = null;
        }
        else if (!MustBringUp(index))
        {
            MakeIndependent(index + 1);
        }
        else if (world.Events.NowUs < untilUs)
        {
            BringUp(index, () => Later(random.Between(10_000, RestMaxUs), () => MakeIndependent(index + 1)));
            if (random.Chance(0.6))
            {
                Use(index, static () => { }); // By chance alone the two would seldom meet at one object.
            }
        }
    }

    /// <summary>Reads the object, or writes or discards one of its blocks or all of them.</summary>
    private void Use(int index, Action then)
    {
        bool isWhole = random.Chance(0.4), isDiscard = random.Chance(0.4);
        int within = isWhole ? 0 : random.Below(BlocksInObject), count = isWhole ? BlocksInObject : 1;
        int first = (index * BlocksInObject) + within;
        IEnumerable<int> blocks = Enumerable.Range(first, count);
        if (random.Chance(0.35) || volume.IsFrozen || client.Map.Epoch < volume.ThawsIn || _changingBlocks.Overlaps(blocks))
        {
            Read(index, then);
            return;
        }

        _changingBlocks.UnionWith(blocks);
        byte[] data = volume.BeginChange(first, count, isDiscard);
        ulong offset = (ulong)(within * BlockBytes);
        ObjectOp step = !isDiscard ? new WriteOp(offset, data)
            : !isWhole ? new ZeroOp(offset, BlockBytes)
            : _parentHas.Contains(index) ? new WriteFullOp(default) // An empty object hides the parent's.
            : new RemoveOp();
        void Change() => Ask(volume.ObjectAt(index), [step], _ =>
        {
            if (step is WriteOp or WriteFullOp)
            {
                NoteOwn(index);
            }

            if (step is WriteFullOp)
            {
                world.Coverage.Count("path", "clone hides an object of its parent");
            }

            volume.EndChange(first, count);
            _changingBlocks.ExceptWith(blocks);
            then();
        });

        if (isWhole)
        {
            Change();
        }
        else
        {
            BringUp(index, Change);
        }
    }

    private void Read(int index, Action then)
    {
        int[] begun = volume.BeginRead(index);
        void Judge(byte[] data)
        {
            if (volume.EndRead(index, begun, data) is { } wrong)
            {
                all.Tell("a clone shows what was written to it, and else its parent's snapshot", wrong);
            }

            then();
        }

        void ReadBelow() => ReadParent(index, Judge, whenGone: () => Read(index, then));
        if (!_mayExist.Contains(index))
        {
            ReadBelow();
            return;
        }

        Ask(volume.ObjectAt(index), [new ReadOp(0, ObjectBytes)], reply =>
        {
            if (reply.Status == OpStatus.Ok)
            {
                Judge(DataOf(reply));
            }
            else
            {
                ReadBelow();
            }
        });
    }

    /// <param name="whenGone">Called instead if the clone has become independent meanwhile, and the snapshot was removed.</param>
    private void ReadParent(int index, Action<byte[]> then, Action whenGone)
    {
        if (!_parentHas.Contains(index))
        {
            then(new byte[ObjectBytes]);
            return;
        }

        Ask(_parent!.ObjectAt(index), [new ReadOp(0, ObjectBytes)], reply =>
        {
            if (reply.Status != OpStatus.NoSuchSnapshot)
            {
                world.Coverage.Count("path", "clone reads its parent");
                then(DataOf(reply));
            }
            else if (volume.Parent is null)
            {
                Later(RetryUs, whenGone);
            }
            else
            {
                all.TellRefused($"the read of {_parent.ObjectAt(index)}", reply);
            }
        });
    }

    private bool MustBringUp(int index) => _parentHas.Contains(index) && !_own.Contains(index);

    /// <summary>Gives the clone an object with all that its parent has there, unless it has one.</summary>
    private void BringUp(int index, Action then)
    {
        if (!MustBringUp(index))
        {
            then();
            return;
        }

        if (!_bringingUp.TryAdd(index, [then]))
        {
            _bringingUp[index].Add(then);
            return;
        }

        void End()
        {
            NoteOwn(index);
            _bringingUp.Remove(index, out List<Action>? waiting);
            waiting!.ForEach(static go => go());
        }

        void Write(byte[] data) => Ask(volume.ObjectAt(index), [new CreateOp(Exclusive: true), .. WritesOf(data)], reply =>
        {
            world.Coverage.Count("path", reply.Status == OpStatus.Ok ? "clone brings an object up" : "clone keeps what came first");
            End();
        });

        void Copy() => ReadParent(index, Write, whenGone: End);
        if (_mayExist.Contains(index))
        {
            // What a PG found may have been removed, if its primary lacked it then: only the object itself can tell.
            Ask(volume.ObjectAt(index), [new StatOp()], reply => (reply.Status == OpStatus.Ok ? End : (Action)Copy)());
        }
        else
        {
            Copy();
        }
    }

    private void NoteOwn(int index)
    {
        _mayExist.Add(index);
        _own.Add(index);
    }

    /// <summary>Tries again until the answer tells something about the object.</summary>
    private void Ask(ObjectId target, IReadOnlyList<ObjectOp> steps, Action<OsdOpReply> then) => client.Ask(target, steps, reply =>
    {
        switch (reply.Status)
        {
            case OpStatus.Ok:
            case OpStatus.NotFound when steps[0] is ReadOp or StatOp or RemoveOp:
            case OpStatus.Exists when steps[0] is CreateOp:
            case OpStatus.NoSuchSnapshot when target.Snapshot != ObjectId.Head:
                then(reply);
                break;
            case OpStatus.NoSpace or OpStatus.OutcomeUnknown or OpStatus.IoError:
                Later(RetryUs, () => Ask(target, steps, then));
                break;
            default:
                all.TellRefused($"{steps[0].Kind} of {target}", reply);
                break;
        }
    });

    private void Later(long delayUs, Action action) => world.Events.After(delayUs, () =>
    {
        if (client.IsRunning)
        {
            action();
        }
    });

    /// <summary>Blocks of zeroes are left out.</summary>
    private static IEnumerable<ObjectOp> WritesOf(byte[] data) =>
        from block in Enumerable.Range(0, BlocksInObject)
        let at = block * BlockBytes
        where data.AsSpan(at, BlockBytes).ContainsAnyExcept((byte)0)
        select new WriteOp((ulong)at, data.AsMemory(at, BlockBytes));

    /// <summary>Behind an object's end there are zeroes, and so there are where no object is.</summary>
    private static byte[] DataOf(OsdOpReply reply)
    {
        byte[] data = new byte[ObjectBytes];
        if (reply.Status == OpStatus.Ok)
        {
            reply.Results[0].Data.CopyTo(data);
        }

        return data;
    }
}
