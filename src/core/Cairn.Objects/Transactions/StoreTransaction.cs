namespace Cairn.Objects.Transactions;

/// <summary>Changes to one PG's collection, applied in order and atomically.</summary>
/// <remarks>
/// A transaction only borrows its data and values. The store uses large data until it is durable, and copies the rest
/// on submission.
/// </remarks>
public sealed class StoreTransaction
{
    private readonly List<StoreOp> _ops = [];

    public IReadOnlyList<StoreOp> Ops => _ops;

    /// <summary>Returns an enumerator over the operations that does not allocate.</summary>
    public List<StoreOp>.Enumerator GetEnumerator() => _ops.GetEnumerator();

    public bool IsEmpty => _ops.Count == 0;

    /// <summary>The number of bytes of object data in the transaction.</summary>
    public long DataBytes { get; private set; }

    public StoreTransaction Add(StoreOp op)
    {
        if (op is WriteData write)
        {
            DataBytes += write.Data.Length;
        }

        _ops.Add(op);
        return this;
    }

    public StoreTransaction Append(StoreTransaction other)
    {
        foreach (StoreOp op in other)
        {
            Add(op);
        }

        return this;
    }
}
