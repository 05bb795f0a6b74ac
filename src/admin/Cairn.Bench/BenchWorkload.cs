using System.Globalization;
using System.Text;
using Cairn.Client;

namespace Cairn.Bench;

/// <summary>The workload of `cairn bench`: writes, reads, verifies and removes numbered objects.</summary>
/// <param name="pools">One pool context for each client.</param>
internal sealed class BenchWorkload(IReadOnlyList<PoolContext> pools, BenchOptions options, ulong seed)
{
    /// <summary>The memory limit for prefilling or completing objects before or after a run.</summary>
    private const long FillBytesInFlight = 64 << 20;

    private const string MetadataSuffix = ".meta";

    private readonly BenchPayload _payload = new(seed, options.Size);
    private readonly BenchPlan _plan = new(options, (ulong)Random.Shared.NextInt64());

    /// <summary>The pool contexts, indexed by client and then by namespace.</summary>
    private readonly PoolContext[][] _contexts = [.. pools.Select(pool => OpenNamespaces(pool, options))];

    private BenchRun? _writeRun;

    /// <summary>An exclusive upper bound on the numbers of the objects that may have been written so far.</summary>
    public long Objects
    {
        get
        {
            bool isLimited = options.Objects > 0;
            if (isLimited && options.Pattern != BenchPattern.Sequential)
            {
                return options.Objects;
            }

            long startedChunks = _writeRun?.StartedCount ?? 0;
            long startedObjects = (startedChunks + options.ChunksPerObject - 1) / options.ChunksPerObject;
            return isLimited ? Math.Min(options.Objects, startedObjects) : startedObjects;
        }
    }

    /// <summary>The number of operations of the measured run, or long.MaxValue if its duration limits it.</summary>
    private long OperationLimit => options.Duration == TimeSpan.Zero ? _plan.ChunkCount : long.MaxValue;

    private BenchOptions SinglePassOptions => options with { Duration = TimeSpan.Zero, WarmUp = TimeSpan.Zero };

    /// <summary>Measures writes of chunks. A chunk is the part of an object that one operation covers.</summary>
    /// <returns>
    /// The report, the chunks that are known to be written, and the number of objects that may exist.
    /// </returns>
    public async Task<(BenchReport Report, IReadOnlyList<long> Written, long Objects)> RunWritesAsync(
        ResourceUsageMeter meter,
        CancellationToken cancellationToken
    )
    {
        if (options.Pattern == BenchPattern.Overwrite)
        {
            // The objects start with other data, so that a reader can detect whether a chunk was overwritten.
            ulong otherSeed = ~seed;
            BenchPayload otherPayload = new(otherSeed, options.Size);
            await PrefillAllObjectsAsync(otherPayload, cancellationToken);
        }

        BenchRun run = new(options, pools[0].Time);

        // The Objects property derives its count from this field, so it works even if the run is interrupted.
        _writeRun = run;
        byte[][] buffers = CreateBuffers(options.InFlight, options.OpSize, _payload);
        BenchReport report = await run.RunAsync("write", OperationLimit, WriteAsync, meter, cancellationToken);

        IReadOnlyList<long> written = _plan.GetAcknowledgedChunks(run.StartedCount, run.FailedOperations);
        return (report, written, Objects);

        Task WriteAsync(int worker, long operation) =>
            WriteChunkAsync(worker, _plan.GetChunkNumber(operation), buffers[worker], cancellationToken);
    }

    /// <summary>Reads chunks of the objects repeatedly until the time is up.</summary>
    public Task<BenchReport> RunReadsAsync(bool verify, ResourceUsageMeter meter, CancellationToken cancellationToken)
    {
        BenchRun run = new(options, pools[0].Time);
        return run.RunAsync("read", OperationLimit, ReadAsync, meter, cancellationToken);

        Task ReadAsync(int worker, long operation) =>
            ReadChunkAsync(worker, _plan.GetChunkNumber(operation), verify, cancellationToken);
    }

    /// <summary>
    /// Prefills the objects, and then measures a mix of reads and overwrites. Each operation accesses one chunk, which
    /// is a part of an object.
    /// </summary>
    public async Task<BenchReport> RunMixedAsync(
        int readPercent,
        bool verify,
        ResourceUsageMeter meter,
        CancellationToken cancellationToken
    )
    {
        await PrefillAllObjectsAsync(_payload, cancellationToken);
        byte[][] buffers = CreateBuffers(options.InFlight, options.OpSize, _payload);
        BenchRun run = new(options, pools[0].Time);
        return await run.RunAsync("mixed", OperationLimit, ReadOrWriteAsync, meter, cancellationToken);

        Task ReadOrWriteAsync(int worker, long operation)
        {
            long chunk = _plan.GetChunkNumber(operation);
            if (_plan.IsRead(operation, readPercent))
            {
                return ReadChunkAsync(worker, chunk, verify, cancellationToken);
            }

            // The worker's buffer is refilled completely, with the data that the prefill wrote and that reads verify.
            return WriteChunkAsync(worker, chunk, buffers[worker], cancellationToken, canReuseContents: false);
        }
    }

    private Task PrefillAllObjectsAsync(BenchPayload payload, CancellationToken cancellationToken) =>
        PrefillObjectsAsync(payload, options.Objects, getObjectNumber: static index => index, cancellationToken);

    /// <summary>Reads and verifies each of the given chunks once.</summary>
    public Task<BenchReport> VerifyAsync(IReadOnlyList<long> chunks, CancellationToken cancellationToken)
    {
        BenchRun run = new(SinglePassOptions, pools[0].Time);
        return run.RunAsync("verify", chunks.Count, VerifyChunkAsync, meter: null, cancellationToken);

        Task VerifyChunkAsync(int worker, long operation) =>
            ReadChunkAsync(worker, chunks[(int)operation], verify: true, cancellationToken);
    }

    /// <summary>
    /// Completes the objects that a run wrote only partially, so that readers find them at full size.
    /// </summary>
    /// <param name="written">The chunks that are known to be written.</param>
    public Task FillPartialObjectsAsync(IReadOnlyList<long> written, long objects, CancellationToken cancellationToken)
    {
        int[] missingChunks = new int[objects];
        Array.Fill(missingChunks, options.ChunksPerObject);
        foreach (long chunk in written)
        {
            missingChunks[_plan.GetObjectNumber(chunk)]--;
        }

        List<long> partial = [];
        for (int number = 0; number < missingChunks.Length; number++)
        {
            if (missingChunks[number] > 0)
            {
                partial.Add(number);
            }
        }

        return PrefillObjectsAsync(_payload, partial.Count, operation => partial[(int)operation], cancellationToken);
    }

    /// <summary>Removes a range of objects. Those that do not exist are skipped.</summary>
    /// <param name="end">The number of the first object to keep.</param>
    public Task RemoveObjectsAsync(long from, long end, CancellationToken cancellationToken)
    {
        BenchRun run = new(SinglePassOptions, pools[0].Time);
        long count = Math.Max(0, end - from);
        return run.RunAsync("remove", count, RemoveAsync, meter: null, cancellationToken);

        async Task RemoveAsync(int worker, long operation)
        {
            long number = from + operation;
            try
            {
                await GetPoolContext(worker, number).RemoveAsync(GetObjectName(number), cancellationToken);
            }
            catch (ObjectNotFoundException)
            {
                // The object's write failed or was never issued.
            }
        }
    }

    /// <summary>Saves a description of the run's objects for `cairn bench read`.</summary>
    public Task SaveMetadataAsync(long objects, CancellationToken cancellationToken)
    {
        string text = string.Create(
            CultureInfo.InvariantCulture,
            $"{objects} {options.Size} {seed} {options.Namespaces}"
        );
        return pools[0].WriteFullAsync(GetMetadataName(options.Name), Encoding.UTF8.GetBytes(text), cancellationToken);
    }

    /// <summary>Reads the description that <see cref="SaveMetadataAsync"/> has saved.</summary>
    /// <returns>Null if no run with this name left any objects.</returns>
    public static async Task<RunMetadata?> LoadMetadataAsync(
        PoolContext pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        try
        {
            byte[] data = await pool.ReadAsync(GetMetadataName(name), cancellationToken: cancellationToken);
            string[] fields = Encoding.UTF8.GetString(data).Split(' ');
            return new RunMetadata(
                Objects: long.Parse(fields[0], CultureInfo.InvariantCulture),
                Size: int.Parse(fields[1], CultureInfo.InvariantCulture),
                Seed: ulong.Parse(fields[2], CultureInfo.InvariantCulture),
                Namespaces: int.Parse(fields[3], CultureInfo.InvariantCulture)
            );
        }
        catch (ObjectNotFoundException)
        {
            return null;
        }
    }

    /// <summary>
    /// Finds the runs that left objects and whose name is the given name, or starts with it and a dot.
    /// </summary>
    public static async Task<IReadOnlyList<string>> FindRunsAsync(
        PoolContext pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        string prefix = $"{name}.";
        List<string> names = [];
        await foreach (ListedObject listed in pool.ListObjectsAsync(cancellationToken))
        {
            bool isMetadata = listed.Name.EndsWith(MetadataSuffix, StringComparison.Ordinal);
            if (isMetadata && listed.Name.StartsWith(prefix, StringComparison.Ordinal))
            {
                names.Add(listed.Name[..^MetadataSuffix.Length]);
            }
        }

        return names;
    }

    public static Task RemoveMetadataAsync(PoolContext pool, string name, CancellationToken cancellationToken) =>
        pool.RemoveAsync(GetMetadataName(name), cancellationToken);

    /// <summary>Writes entire objects without measuring.</summary>
    /// <param name="getObjectNumber">Maps an index below <paramref name="count"/> to the number of an object.</param>
    private async Task PrefillObjectsAsync(
        BenchPayload payload,
        long count,
        Func<long, long> getObjectNumber,
        CancellationToken cancellationToken
    )
    {
        // Each concurrent write needs a buffer for a whole object, so the memory limit bounds the concurrency.
        int inFlight = (int)Math.Clamp(FillBytesInFlight / options.Size, 1, options.InFlight);
        byte[][] buffers = CreateBuffers(inFlight, options.Size, payload);
        BenchRun run = new(SinglePassOptions with { InFlight = inFlight }, pools[0].Time);
        BenchReport report = await run.RunAsync("fill", count, WriteObjectAsync, meter: null, cancellationToken);
        if (report.Errors > 0)
        {
            throw new AdminException(ErrorCode.IoError, $"cannot prefill the benchmark objects: {report.FirstError}");
        }

        Task WriteObjectAsync(int worker, long index) =>
            PrefillObjectAsync(worker, getObjectNumber(index), payload, buffers[worker], cancellationToken);
    }

    /// <summary>Writes one entire object from a buffer that already holds an object of the same payload.</summary>
    private Task PrefillObjectAsync(
        int worker,
        long objectNumber,
        BenchPayload payload,
        byte[] buffer,
        CancellationToken cancellationToken
    )
    {
        // Objects differ only in their block headers, so the rest of the buffer is reused.
        payload.WriteBlockHeaders(buffer, objectNumber, offset: 0);
        PoolContext pool = GetPoolContext(worker, objectNumber);
        return pool.WriteFullAsync(GetObjectName(objectNumber), buffer, cancellationToken);
    }

    /// <summary>Fills the buffer with the contents of a chunk (a part of an object), and writes that chunk.</summary>
    /// <param name="canReuseContents">Whether the buffer still holds what was last written from it.</param>
    private Task WriteChunkAsync(
        int worker,
        long chunk,
        byte[] buffer,
        CancellationToken cancellationToken,
        bool canReuseContents = true
    )
    {
        long objectNumber = _plan.GetObjectNumber(chunk);
        int offset = _plan.GetOffset(chunk);
        PoolContext pool = GetPoolContext(worker, objectNumber);
        bool isWholeObject = options.ChunksPerObject == 1;
        if (isWholeObject && canReuseContents)
        {
            // The payload gives every object the same bytes, except for a header in each block that identifies the
            // object. A whole-object buffer already has those bytes, whereas chunks at other offsets need others.
            _payload.WriteBlockHeaders(buffer, objectNumber, offset);
        }
        else
        {
            _payload.Fill(buffer, objectNumber, offset);
        }

        if (isWholeObject)
        {
            return pool.WriteFullAsync(GetObjectName(objectNumber), buffer, cancellationToken);
        }

        return pool.WriteAsync(GetObjectName(objectNumber), offset, buffer, cancellationToken);
    }

    /// <summary>
    /// Reads a chunk, and throws an IOException if it is short or, with <paramref name="verify"/>, if its data is
    /// wrong.
    /// </summary>
    private async Task ReadChunkAsync(int worker, long chunk, bool verify, CancellationToken cancellationToken)
    {
        long objectNumber = _plan.GetObjectNumber(chunk);
        int offset = _plan.GetOffset(chunk);
        PoolContext pool = GetPoolContext(worker, objectNumber);
        using ReadBuffer read = await pool.ReadBufferAsync(
            GetObjectName(objectNumber),
            offset,
            options.OpSize,
            cancellationToken
        );

        string? mismatch = null;
        if (verify)
        {
            mismatch = _payload.FindMismatch(read.Memory.Span, objectNumber, offset, options.OpSize);
        }
        else if (read.Memory.Length != options.OpSize)
        {
            mismatch = $"returned only {read.Memory.Length} bytes";
        }

        if (mismatch is not null)
        {
            throw new IOException($"object '{GetObjectName(objectNumber)}' {mismatch}");
        }
    }

    private static byte[][] CreateBuffers(int count, int size, BenchPayload payload)
    {
        byte[][] buffers = new byte[count][];
        for (int i = 0; i < count; i++)
        {
            buffers[i] = new byte[size];
            payload.Fill(buffers[i], objectNumber: 0, offset: 0);
        }

        return buffers;
    }

    private PoolContext GetPoolContext(int worker, long number) =>
        _contexts[worker % _contexts.Length][(int)(number % options.Namespaces)];

    private string GetObjectName(long number) =>
        string.Create(CultureInfo.InvariantCulture, $"{options.Name}.{number}");

    private static string GetMetadataName(string name) => name + MetadataSuffix;

    private static PoolContext[] OpenNamespaces(PoolContext pool, BenchOptions options) =>
        [.. Enumerable.Range(0, options.Namespaces).Select(index => OpenNamespace(pool, options.Name, index))];

    private static PoolContext OpenNamespace(PoolContext pool, string name, int index) =>
        index == 0 ? pool : pool.WithNamespace(string.Create(CultureInfo.InvariantCulture, $"{name}-{index}"));
}
