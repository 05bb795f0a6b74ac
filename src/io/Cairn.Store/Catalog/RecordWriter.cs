using System.Buffers;
using Cairn.Objects.Binary;
using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>Reusable buffers for the key and the value of a record. Guarded by the store's lock.</summary>
internal sealed class RecordWriter(IndexStore index)
{
    /// <summary>Precedes a value that may be empty, because the index does not return empty records.</summary>
    private const byte Present = 1;

    private readonly ArrayBufferWriter<byte> _value = new(1024);

    public RecordKey Key { get; } = new();

    /// <summary>Returns the value of a record that <see cref="PutWrapped"/> has written.</summary>
    public static byte[] Unwrap(ReadOnlySpan<byte> record) => record[1..].ToArray();

    /// <summary>Starts a new value.</summary>
    public ByteWriter BeginValue()
    {
        _value.ResetWrittenCount();
        return new ByteWriter(_value);
    }

    /// <summary>Writes the value that has been encoded since <see cref="BeginValue"/>.</summary>
    public void Put(ReadOnlySpan<byte> key, bool isNew = false) => index.Put(key, _value.WrittenSpan, isNew);

    /// <summary>Writes a value of any length.</summary>
    public void PutWrapped(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isNew = false)
    {
        BeginValue().WriteByte(Present);
        _value.Write(value);
        Put(key, isNew);
    }
}
