using Cairn.Objects.Transactions;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Buffers;

/// <summary>
/// A value whose buffers belong to the PG, so that it can be kept indefinitely. It can only be created by copying them.
/// </summary>
internal sealed class Owned<T>(T borrowed, Func<T, BufferCopier, T> replaceBuffers)
{
    public T Value { get; } = replaceBuffers(borrowed, static bytes => bytes.ToArray());
}

/// <summary>Copies the values that may contain borrowed buffers.</summary>
internal static class Owned
{
    public static Owned<StoreTransaction> Copy(StoreTransaction transaction) =>
        new(transaction, BufferReplacer.Replace);

    public static Owned<PgMessage> Copy(PgMessage message) => new(message, BufferReplacer.Replace);

    public static Owned<IReadOnlyList<DataPart>> Copy(IReadOnlyList<DataPart> parts) =>
        new(parts, BufferReplacer.Replace);
}
