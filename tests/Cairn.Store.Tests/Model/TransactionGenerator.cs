using System.Globalization;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tests.Model;

/// <summary>
/// Generates random transactions from a seed, covering every store operation. Each sets the metadata key <c>n</c> to
/// its number.
/// </summary>
internal sealed class TransactionGenerator(int seed, int largeBytesMax = 300_000)
{
    private static readonly PgId[] Pgs = [new(1, 0), new(1, 1), new(2, 5)];
    private readonly Random _random = new(seed);
    private readonly HashSet<PgId> _existing = [];
    private int _number;
    private ulong _logged;

    public (PgId Pg, StoreTransaction Transaction) Next()
    {
        PgId pg = Pgs[_random.Next(Pgs.Length)];
        var transaction = new StoreTransaction();
        bool isNew = _existing.Add(pg);
        if (isNew || _random.Next(100) == 0)
        {
            transaction.Add(new CreateCollection());
        }

        for (int ops = _random.Next(1, 5); ops > 0; ops--)
        {
            transaction.Add(NextOp(PickObject(pg)));
        }

        if (_random.Next(10) == 0)
        {
            AddTempOps(pg, transaction);
        }

        if (_random.Next(60) == 0)
        {
            transaction.Add(new RemoveCollection()).Add(new CreateCollection());
        }

        if (pg == Pgs[0] && _random.Next(40) == 0)
        {
            _existing.Add(Pgs[1]);
            transaction.Add(new SplitCollection(Pgs[1], 2));
        }

        transaction.Add(new SetMeta("n", BitConverter.GetBytes(_number++)));
        return (pg, transaction);
    }

    /// <summary>
    /// Changes the temporary copy of an object, and sometimes renames it. Only two objects get such copies, so that
    /// they gain data and clones in several transactions first.
    /// </summary>
    private void AddTempOps(PgId pg, StoreTransaction transaction)
    {
        ObjectId id = GetObject(pg, _random.Next(2));
        for (int ops = _random.Next(6); ops > 0; ops--)
        {
            transaction.Add(NextOp(id.TempId));
        }

        if (_random.Next(2) == 0)
        {
            transaction.Add(new RenameObject(id.TempId, id));
        }
    }

    private StoreOp NextOp(ObjectId id)
    {
        return _random.Next(33) switch
        {
            0 => new TouchObject(id),
            1 or 2 or 3 => new WriteData(id, (ulong)_random.Next(0, 40) * 4096, NextBytes(4096)),
            4 or 5 => NextSmallWrite(id),
            6 => NextLargeWrite(id),
            7 => new ZeroData(id, (ulong)_random.Next(0, 250_000), (ulong)_random.Next(0, 100_000)),
            8 => new TruncateData(id, (ulong)_random.Next(0, 300_000)),
            9 => new RemoveObject(_random.Next(2) == 0 ? id : PickClone(id)),
            10 or 26 => new CloneObject(id, PickClone(id)),
            27 => new SetSnapshotInfo(id, (ulong)_random.Next(3), _random.Next(4) == 0),
            11 => new SetVersion(
                id,
                new Eversion(new Epoch((uint)_random.Next(1, 9)), (ulong)_random.Next()),
                _random.Next()
            ),
            12 => new SetXattr(id, PickKey(), NextBytes(_random.Next(0, 300))),
            13 => _random.Next(4) == 0 ? new ClearXattrs(id) : new RemoveXattr(id, PickKey()),
            14 or 15 => new SetOmap(id, PickKey(), NextBytes(_random.Next(0, 300))),
            16 => _random.Next(4) == 0 ? new ClearOmap(id) : new RemoveOmap(id, PickKey()),
            17 => new SetMeta(PickMetaKey(), NextBytes(_random.Next(0, 200))),
            18 => new RemoveMeta(PickMetaKey()),
            19 => new RemoveMetaRange("log.", PickMetaKey()),
            28 => NextSmallWrite(id.PendingId),
            29 => NextLargeWrite(id.PendingId),
            30 or 31 => new MoveData(
                id,
                id.PendingId,
                (ulong)_random.Next(0, 150_000),
                (ulong)_random.Next(0, 150_000)
            ),
            32 => new RemoveObject(id.PendingId),
            _ => NextLogOp(),
        };
    }

    private WriteData NextSmallWrite(ObjectId id)
    {
        int offset = _random.Next(0, 200_000);
        int length = _random.Next(1, 10_000);
        return new WriteData(id, (ulong)offset, NextBytes(length));
    }

    private WriteData NextLargeWrite(ObjectId id)
    {
        int offset = _random.Next(0, 100_000);
        int length = _random.Next(60_000, largeBytesMax);
        return new WriteData(id, (ulong)offset, NextBytes(length));
    }

    private string PickMetaKey() => "log." + _random.Next(100).ToString("d3", CultureInfo.InvariantCulture);

    /// <summary>
    /// Generates a log operation. Like a PG, it mostly appends and trims, and occasionally removes or inserts an entry.
    /// </summary>
    private StoreOp NextLogOp() =>
        _random.Next(40) switch
        {
            < 30 => new SetLog(GetVersion(++_logged), NextBytes(_random.Next(0, 1200))),
            < 33 => new SetLog(PickLoggedVersion(), NextBytes(_random.Next(20) == 0 ? 20_000 : _random.Next(0, 400))),
            < 36 => new RemoveLog(PickLoggedVersion()),
            < 39 => new TrimLog(PickLoggedVersion()),
            _ => new ClearLog(),
        };

    private Eversion PickLoggedVersion() => GetVersion(_logged - Math.Min((ulong)_random.Next(60), _logged));

    private static Eversion GetVersion(ulong version) => new(new Epoch(1 + (uint)(version / 50)), version);

    private ObjectId PickObject(PgId pg) => GetObject(pg, _random.Next(12));

    private static ObjectId GetObject(PgId pg, int number) => new(pg.Pool, number % 3 == 0 ? "ns" : "", $"o{number}");

    private ObjectId PickClone(ObjectId id) => id.AtSnapshot((ulong)_random.Next(1, 6));

    private string PickKey() => $"k{_random.Next(10)}";

    private byte[] NextBytes(int length)
    {
        byte[] bytes = new byte[length];
        _random.NextBytes(bytes);
        return bytes;
    }
}
