namespace Cairn.Volumes;

/// <summary>
/// Maps a volume's bytes to its objects. The objects have the same size, which is a power of two, and are numbered
/// consecutively from the start of the volume.
/// </summary>
internal readonly struct ObjectLayout(int objectSize)
{
    private readonly int _shift = int.Log2(objectSize);

    public int ObjectSize { get; } = objectSize;

    /// <summary>Returns the number of the object that contains the byte at this offset.</summary>
    public long GetObjectNumber(long offset) => offset >> _shift;

    /// <summary>Returns the offset in the volume at which an object starts.</summary>
    public long GetObjectStart(long number) => number << _shift;

    public long GetOffsetInObject(long offset) => offset & ((1L << _shift) - 1);

    /// <summary>Returns how many of the bytes starting at this offset are in the same object.</summary>
    public int GetLengthInObject(long offset, long length) =>
        (int)Math.Min(length, ObjectSize - GetOffsetInObject(offset));

    public bool IsWithinOneObject(long offset, int length) => GetLengthInObject(offset, length) == length;

    /// <summary>Returns how many objects are needed for this many bytes.</summary>
    public long CountObjects(long size) => (size + (1L << _shift) - 1) >> _shift;

    /// <summary>Processes the parts of a buffer that belong to different objects, all at once.</summary>
    /// <param name="offset">The offset in the volume that corresponds to the start of the buffer.</param>
    /// <param name="process">Receives the offset of a part in the volume, and that part of the buffer.</param>
    public Task ForEachChunkAsync(long offset, Memory<byte> buffer, Func<long, Memory<byte>, Task> process)
    {
        List<Task> tasks = [];
        int position = 0;
        while (position < buffer.Length)
        {
            long chunkOffset = offset + position;
            int chunkLength = GetLengthInObject(chunkOffset, buffer.Length - position);
            Task processing = process(chunkOffset, buffer.Slice(position, chunkLength));
            tasks.Add(processing);
            position += chunkLength;
        }

        return Task.WhenAll(tasks);
    }
}
