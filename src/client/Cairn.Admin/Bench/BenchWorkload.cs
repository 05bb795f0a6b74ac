using System.Globalization;
using System.Text;
using Cairn.Client;

namespace Cairn.Admin.Bench;

/// <summary>The workload of `cairn bench`: writes, reads, verifies and removes numbered objects.</summary>
/// <param name="pools">One pool context for each client.</param>
internal sealed class BenchWorkload(IReadOnlyList<PoolContext> pools, BenchOptions options, ulong seed)
{
    /// <summary>The memory limit for prefilling or completing objects before or after a run.</summary>
    private const long FillBytesInFlight = 64 << 20;

    private readonly BenchPayload _payload = new(seed, options.Size);
    private readonly BenchPlan _plan = new(options, (ulong)Random.Shared.NextInt64());
    private BenchRun? _writeRun;
    private readonly PoolContext[][] _contexts =
    [
        .. pools.Select(pool =>
            Enumerable.Range(0, options.Namespaces).Select(n => OpenNamespace(pool, options.Name, n)).ToArray()
        ),
    ];

    /// <summary>An exclusive upper bound on the numbers of the objects that may have been written so far.</summary>
    public long Objects =>
        options.Objects > 0 && options.Pattern != BenchPattern.Sequential
            ? options.Objects
            : Math.Min(
                options.Objects > 0 ? options.Objects : long.MaxValue,
                ((_writeRun?.StartedCount ?? 0) + options.ChunksPerObject - 1) / options.ChunksPerObject
            );

    /// <summary>Runs the write workload and returns the chunks that are known to be written.</summary>
    public async Task<(BenchReport Report, IReadOnlyList<long> Written, long Objects)> RunWritesAsync(
        ResourceUsageMeter meter,
        CancellationToken cancellationToken
    )
    {
        if (options.Pattern == BenchPattern.Overwrite)
        {
            // Prefill with different data, so that a reader can detect whether a chunk was overwritten.
            await PrefillObjectsAsync(
                new BenchPayload(~seed, options.Size),
                options.Objects,
                static number => number,
                cancellationToken
            );
        }

        BenchRun run = _writeRun = new(options, pools[0].Time);
        byte[][] buffers = CreateBuffers(options.InFlight, options.OpSize, _payload);
        BenchReport report = await run.RunAsync(
            "write",
            Operations,
            (worker, operation) =>
                WriteChunkAsync(worker, _plan.GetChunkNumber(operation), buffers[worker], cancellationToken),
            meter,
            cancellationToken
        );
        return (report, _plan.GetAcknowledgedChunks(run.StartedCount, run.FailedOperations), Objects);
    }

    /// <summary>Reads chunks of the objects repeatedly until the time is up.</summary>
    public Task<BenchReport> RunReadsAsync(bool verify, ResourceUsageMeter meter, CancellationToken cancellationToken)
    {
        return new BenchRun(options, pools[0].Time).RunAsync(
            "read",
            Operations,
            (worker, operation) => ReadChunkAsync(worker, _plan.GetChunkNumber(operation), verify, cancellationToken),
            meter,
            cancellationToken
        );
    }

    /// <summary>Prefills the objects, then reads and overwrites chunks of them.</summary>
    public async Task<BenchReport> RunMixedAsync(
        int readPercent,
        bool verify,
        ResourceUsageMeter meter,
        CancellationToken cancellationToken
    )
    {
        await PrefillObjectsAsync(_payload, options.Objects, static number => number, cancellationToken);
        byte[][] buffers = CreateBuffers(options.InFlight, options.OpSize, _payload);
        return await new BenchRun(options, pools[0].Time).RunAsync(
            "mixed",
            Operations,
            (worker, operation) =>
                _plan.IsRead(operation, readPercent)
                    ? ReadChunkAsync(worker, _plan.GetChunkNumber(operation), verify, cancellationToken)
                    : WriteChunkAsync(
                        worker,
                        _plan.GetChunkNumber(operation),
                        buffers[worker],
                        cancellationToken,
                        isFilled: false
                    ),
            meter,
            cancellationToken
        );
    }

    /// <summary>Reads and verifies each of the given chunks once.</summary>
    public Task<BenchReport> VerifyAsync(IReadOnlyList<long> chunks, CancellationToken cancellationToken)
    {
        return new BenchRun(SinglePassOptions, pools[0].Time).RunAsync(
            "verify",
            chunks.Count,
            (worker, operation) => ReadChunkAsync(worker, chunks[(int)operation], verify: true, cancellationToken),
            meter: null,
            cancellationToken
        );
    }

    /// <summary>
    /// Completes the objects that a run wrote only partially, so that readers find them at full size.
    /// </summary>
    /// <param name="written">The chunks that are known to be written.</param>
    public Task FillPartialObjectsAsync(IReadOnlyList<long> written, long objects, CancellationToken cancellationToken)
    {
        int[] missing = new int[objects];
        Array.Fill(missing, options.ChunksPerObject);
        foreach (long chunk in written)
        {
            missing[_plan.GetObjectNumber(chunk)]--;
        }

        List<long> partial =
        [
            .. Enumerable
                .Range(0, missing.Length)
                .Where(number => missing[number] > 0)
                .Select(static number => (long)number),
        ];
        return PrefillObjectsAsync(_payload, partial.Count, operation => partial[(int)operation], cancellationToken);
    }

    /// <param name="end">The number of the first object to keep.</param>
    public Task RemoveObjectsAsync(long from, long end, CancellationToken cancellationToken) =>
        new BenchRun(SinglePassOptions, pools[0].Time).RunAsync(
            "remove",
            Math.Max(0, end - from),
            async (worker, operation) =>
            {
                try
                {
                    await GetPoolContext(worker, from + operation)
                        .RemoveAsync(GetObjectName(from + operation), cancellationToken);
                }
                catch (ObjectNotFoundException)
                {
                    // The object's write failed or was never issued.
                }
            },
            meter: null,
            cancellationToken
        );

    /// <summary>Saves a description of the run's objects for `cairn bench read`.</summary>
    public Task SaveMetadataAsync(long objects, CancellationToken cancellationToken) =>
        pools[0]
            .WriteFullAsync(
                GetMetadataName(options.Name),
                Encoding.UTF8.GetBytes(
                    string.Create(CultureInfo.InvariantCulture, $"{objects} {options.Size} {seed} {options.Namespaces}")
                ),
                cancellationToken
            );

    /// <returns>Null if no run with this name left any objects.</returns>
    public static async Task<(long Objects, int Size, ulong Seed, int Namespaces)?> LoadMetadataAsync(
        PoolContext pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        try
        {
            string[] fields = Encoding
                .UTF8.GetString(await pool.ReadAsync(GetMetadataName(name), cancellationToken: cancellationToken))
                .Split(' ');
            return (
                long.Parse(fields[0], CultureInfo.InvariantCulture),
                int.Parse(fields[1], CultureInfo.InvariantCulture),
                ulong.Parse(fields[2], CultureInfo.InvariantCulture),
                int.Parse(fields[3], CultureInfo.InvariantCulture)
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
        string meta = GetMetadataName("");
        List<string> names = [];
        await foreach (ListedObject id in pool.ListObjectsAsync(cancellationToken))
        {
            if (
                id.Name.StartsWith($"{name}.", StringComparison.Ordinal)
                && id.Name.EndsWith(meta, StringComparison.Ordinal)
            )
            {
                names.Add(id.Name[..^meta.Length]);
            }
        }

        return names;
    }

    public static Task RemoveMetadataAsync(PoolContext pool, string name, CancellationToken cancellationToken) =>
        pool.RemoveAsync(GetMetadataName(name), cancellationToken);

    private long Operations => options.Duration == TimeSpan.Zero ? _plan.ChunkCount : long.MaxValue;

    private BenchOptions SinglePassOptions => options with { Duration = TimeSpan.Zero, WarmUp = TimeSpan.Zero };

    /// <summary>Writes entire objects without measuring.</summary>
    private async Task PrefillObjectsAsync(
        BenchPayload payload,
        long count,
        Func<long, long> numberOf,
        CancellationToken cancellationToken
    )
    {
        BenchOptions fillOptions = SinglePassOptions with
        {
            InFlight = (int)Math.Clamp(FillBytesInFlight / options.Size, 1, options.InFlight),
        };
        byte[][] buffers = CreateBuffers(fillOptions.InFlight, options.Size, payload);
        BenchReport report = await new BenchRun(fillOptions, pools[0].Time).RunAsync(
            "fill",
            count,
            (worker, operation) =>
            {
                long number = numberOf(operation);
                payload.WriteBlockHeaders(buffers[worker], number, 0);
                return GetPoolContext(worker, number)
                    .WriteFullAsync(GetObjectName(number), buffers[worker], cancellationToken);
            },
            meter: null,
            cancellationToken
        );
        if (report.Errors > 0)
        {
            throw new AdminException(ErrorCode.IoError, $"cannot prefill the benchmark objects: {report.FirstError}");
        }
    }

    /// <param name="isFilled">Whether the buffer still holds what was last written from it.</param>
    private Task WriteChunkAsync(
        int worker,
        long chunk,
        byte[] buffer,
        CancellationToken cancellationToken,
        bool isFilled = true
    )
    {
        long number = _plan.GetObjectNumber(chunk);
        int offset = _plan.GetOffset(chunk);
        PoolContext pool = GetPoolContext(worker, number);
        if (options.ChunksPerObject == 1)
        {
            if (isFilled)
            {
                _payload.WriteBlockHeaders(buffer, number, 0);
            }
            else
            {
                _payload.Fill(buffer, number, 0);
            }

            return pool.WriteFullAsync(GetObjectName(number), buffer, cancellationToken);
        }

        _payload.Fill(buffer, number, offset);
        return pool.WriteAsync(GetObjectName(number), offset, buffer, cancellationToken);
    }

    private async Task ReadChunkAsync(int worker, long chunk, bool verify, CancellationToken cancellationToken)
    {
        long number = _plan.GetObjectNumber(chunk);
        int offset = _plan.GetOffset(chunk);
        using ReadBuffer read = await GetPoolContext(worker, number)
            .ReadBufferAsync(GetObjectName(number), offset, options.OpSize, cancellationToken);
        int length = read.Memory.Length;
        string? mismatch =
            verify ? _payload.FindMismatch(read.Memory.Span, number, offset, options.OpSize)
            : length == options.OpSize ? null
            : $"returned only {length} bytes";
        if (mismatch is not null)
        {
            throw new IOException($"object '{GetObjectName(number)}' {mismatch}");
        }
    }

    private static byte[][] CreateBuffers(int count, int size, BenchPayload payload) =>
        [
            .. Enumerable
                .Range(0, count)
                .Select(_ =>
                {
                    byte[] buffer = new byte[size];
                    payload.Fill(buffer, 0, 0);
                    return buffer;
                }),
        ];

    private PoolContext GetPoolContext(int worker, long number) =>
        _contexts[worker % _contexts.Length][(int)(number % options.Namespaces)];

    private string GetObjectName(long number) =>
        string.Create(CultureInfo.InvariantCulture, $"{options.Name}.{number}");

    private static string GetMetadataName(string name) => $"{name}.meta";

    private static PoolContext OpenNamespace(PoolContext pool, string name, int index) =>
        index == 0 ? pool : pool.WithNamespace(string.Create(CultureInfo.InvariantCulture, $"{name}-{index}"));
}
