namespace Cairn.Store.Devices;

/// <summary>
/// One copy of a record that is stored twice, in whole blocks. A failed read is a result instead of an exception,
/// because the other copy may still be readable.
/// </summary>
/// <param name="Bytes">The unverified bytes. They are all zero, which no record is, if the read failed.</param>
internal sealed record RecordCopy(byte[] Bytes, IOException? ReadError = null)
{
    public static RecordCopy Read(IBlockFile file, long offset, int length)
    {
        using var buffer = new AlignedBuffer(length);
        try
        {
            file.Read(offset, buffer.Span);
            return new RecordCopy(buffer.Span.ToArray());
        }
        catch (IOException e)
        {
            return new RecordCopy(new byte[length], e);
        }
    }

    public bool HasSameBytes(RecordCopy other) => Bytes.AsSpan().SequenceEqual(other.Bytes);

    public void WriteDurably(IBlockFile file, long offset)
    {
        using var buffer = new AlignedBuffer(Bytes.Length);
        Bytes.CopyTo(buffer.Span);
        file.Write(offset, buffer.Span);
        file.Sync();
    }
}
