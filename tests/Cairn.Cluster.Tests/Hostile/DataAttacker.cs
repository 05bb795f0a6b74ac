using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Hostile;

/// <summary>Sends the valid requests that cost the OSDs the most for their size.</summary>
internal static class DataAttacker
{
    private const int ObjectBytes = 4 << 20;
    private const int RequestsPerAttack = 16;

    private static readonly byte[] OneByte = [1];

    public static async Task WriteObjectsAsync(CairnClientOptions options, CancellationToken stop)
    {
        await using CairnClient client = await CairnClient.ConnectAsync(options, stop);
        PoolContext pool = await client.OpenPoolAsync(KeyKind.Pool, stop);
        await Task.WhenAll(
            FloodAsync("keys", SetManyKeys),
            FloodAsync("keys", static _ => ReadManyKeys()),
            FloodAsync("extents", WriteScatteredBytes),
            FloodAsync("pattern", static _ => new ObjectOperation().WriteSame(0, 32 << 20, OneByte))
        );

        Task FloodAsync(string name, Func<long, ObjectOperation> create) =>
            AttackLoop.FloodAsync(
                RequestsPerAttack,
                (number, token) => pool.OperateAsync(name, create(number), token),
                stop
            );
    }

    public static async Task WriteVolumeAsync(CairnClientOptions options, CancellationToken stop)
    {
        await using CairnClient client = await CairnClient.ConnectAsync(options, stop);
        VolumePool pool = await VolumePool.OpenAsync(client, KeyKind.Pool, cancellationToken: stop);
        await using Volume volume = await pool.OpenAsync(KeyKind.Volume, cancellationToken: stop);

        await AttackLoop.FloodAsync(4 * RequestsPerAttack, WriteByteAsync, stop);

        async Task WriteByteAsync(long number, CancellationToken token) =>
            await volume.WriteAsync(number * 2 % ObjectBytes, OneByte, token);
    }

    /// <summary>Writes and reads whole objects, as any bulk job does, until the disks or the CPUs are saturated.</summary>
    public static async Task TransferObjectsAsync(CairnClientOptions options, CancellationToken stop)
    {
        await using CairnClient client = await CairnClient.ConnectAsync(options, stop);
        PoolContext pool = await client.OpenPoolAsync(KeyKind.Pool, stop);
        byte[] data = new byte[ObjectBytes];

        await AttackLoop.FloodAsync(RequestsPerAttack, TransferAsync, stop);

        async Task TransferAsync(long number, CancellationToken token)
        {
            string name = $"bulk{number % RequestsPerAttack}";
            await pool.WriteFullAsync(name, data, token);
            await pool.ReadAsync(name, cancellationToken: token);
        }
    }

    /// <inheritdoc cref="TransferObjectsAsync"/>
    public static async Task TransferVolumeAsync(CairnClientOptions options, CancellationToken stop)
    {
        const int RequestBytes = ObjectBytes / 4;
        await using CairnClient client = await CairnClient.ConnectAsync(options, stop);
        VolumePool pool = await VolumePool.OpenAsync(client, KeyKind.Pool, cancellationToken: stop);
        await using Volume volume = await pool.OpenAsync(KeyKind.Volume, cancellationToken: stop);
        byte[] data = new byte[RequestBytes];
        Array.Fill<byte>(data, 1);

        await AttackLoop.FloodAsync(RequestsPerAttack, WriteAsync, stop);

        async Task WriteAsync(long number, CancellationToken token) =>
            await volume.WriteAsync(number * RequestBytes % ObjectBytes, data, token);
    }

    private static ObjectOperation SetManyKeys(long number)
    {
        var entries = Enumerable
            .Range(0, 1000)
            .Select(i => KeyValuePair.Create($"{number}/{i}", (ReadOnlyMemory<byte>)OneByte));
        return new ObjectOperation().SetOmap(entries);
    }

    /// <summary>Each byte becomes an extent, and modifies a different stripe of an erasure-coded object.</summary>
    private static ObjectOperation WriteScatteredBytes(long number)
    {
        const int Steps = 64;
        const int Distance = ObjectBytes / Steps;
        ObjectOperation operation = new();
        for (int i = 0; i < Steps; i++)
        {
            operation.Write((i * Distance) + (number * 2 % Distance), OneByte);
        }

        return operation;
    }

    private static ObjectOperation ReadManyKeys()
    {
        ObjectOperation operation = new();
        for (int i = 0; i < 16; i++)
        {
            operation.GetOmapRange(after: null, max: 1024);
        }

        return operation;
    }
}
