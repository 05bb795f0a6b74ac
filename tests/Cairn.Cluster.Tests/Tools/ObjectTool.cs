using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Hosting.Wire;
using Cairn.Messaging.Wire;
using Cairn.Objects.Operations;

namespace Cairn.Cluster.Tests.Tools;

/// <summary>
/// One way to store and fetch objects. Any failure other than the file being striped or too large fails the test.
/// </summary>
/// <param name="canStripe">Whether it supports striped files.</param>
public abstract class ObjectTool(string name, bool canStripe)
{
    public string Name => name;

    public bool CanStripe => canStripe;

    /// <returns>False if the write was rejected.</returns>
    public abstract Task<bool> WriteAsync(string name, byte[] data);

    /// <returns>Null if the read was rejected or the object does not exist.</returns>
    public abstract Task<byte[]?> ReadAsync(string name);

    /// <returns>False if the removal was rejected.</returns>
    public abstract Task<bool> RemoveAsync(string name);
}

/// <summary>Stores each file as a single object, with the client library.</summary>
internal sealed class LibraryTool(PoolContext pool) : ObjectTool("library", canStripe: false)
{
    public override Task<bool> WriteAsync(string name, byte[] data) => TryAsync(() => pool.WriteFullAsync(name, data));

    public override async Task<byte[]?> ReadAsync(string name)
    {
        byte[]? read = null;
        await TryAsync(async () => read = await pool.ReadAsync(name));
        Assert.Equal(read?.Length, await GetSizeAsync(name));
        return read;
    }

    public override Task<bool> RemoveAsync(string name) => TryAsync(() => pool.RemoveAsync(name));

    private async Task<int?> GetSizeAsync(string name)
    {
        int? size = null;
        await TryAsync(async () => size = (int)(await pool.StatAsync(name)).Size);
        return size;
    }

    private static async Task<bool> TryAsync(Func<Task> operation)
    {
        try
        {
            await operation();
            return true;
        }
        catch (CairnException e) when (e is StripedFileException || e.Status == CairnStatus.TooLarge)
        {
            return false;
        }
    }
}

/// <summary>Stores files with <see cref="StripedObject"/>.</summary>
internal sealed class StriperTool(PoolContext pool) : ObjectTool("striper", canStripe: true)
{
    public override async Task<bool> WriteAsync(string name, byte[] data) =>
        await new StripedObject(pool, name).UploadAsync(new MemoryStream(data)) == data.Length;

    public override async Task<byte[]?> ReadAsync(string name)
    {
        using MemoryStream read = new();
        try
        {
            await new StripedObject(pool, name).DownloadToAsync(read);
            return read.ToArray();
        }
        catch (ObjectNotFoundException)
        {
            return null;
        }
    }

    public override async Task<bool> RemoveAsync(string name)
    {
        await new StripedObject(pool, name).RemoveAsync();
        return true;
    }
}

/// <summary>Stores files with the commands <c>cairn put</c>, <c>get</c> and <c>rm</c>.</summary>
/// <param name="options">Additional options for `put`.</param>
internal sealed class CommandTool(string name, TestCluster cluster, string pool, params string[] options)
    : ObjectTool(name, canStripe: true)
{
    public override async Task<bool> WriteAsync(string name, byte[] data)
    {
        string file = Path.Combine(cluster.DataDirectory, $"{Name}.{name}");
        await File.WriteAllBytesAsync(file, data);
        await cluster.CairnAsync(["put", "-p", pool, file, name, .. options]);
        return true;
    }

    public override async Task<byte[]?> ReadAsync(string name)
    {
        string file = Path.Combine(cluster.DataDirectory, $"{Name}.{name}.back");
        await cluster.CairnAsync("get", "-p", pool, name, file);
        return await File.ReadAllBytesAsync(file);
    }

    public override async Task<bool> RemoveAsync(string name)
    {
        await cluster.CairnAsync("rm", "-p", pool, name);
        return true;
    }
}

/// <summary>Stores each file as a single object, with the OSDs' gRPC service.</summary>
internal sealed class ServiceTool(ObjectServiceClients services, long pool) : ObjectTool("grpc", canStripe: false)
{
    private int _sequence;

    public override async Task<bool> WriteAsync(string name, byte[] data) =>
        await OperateAsync(name, OpStep.Types.Code.WriteFull, data) is not null;

    public override Task<byte[]?> ReadAsync(string name) => OperateAsync(name, OpStep.Types.Code.Read, []);

    public override async Task<bool> RemoveAsync(string name) =>
        await OperateAsync(name, OpStep.Types.Code.Remove, []) is not null;

    private async Task<byte[]?> OperateAsync(string name, OpStep.Types.Code code, byte[] data)
    {
        ulong sequence = (ulong)Interlocked.Increment(ref _sequence);
        OperateReply reply = await services.OperateAsync(
            ObjectServiceClients.CreateRequest(pool, name, sequence, code, data)
        );
        return (OpStatus)reply.Reply.Status switch
        {
            OpStatus.Ok => reply.Payload.ToByteArray(),
            OpStatus.Striped or OpStatus.TooLarge => null,
            OpStatus other => throw new InvalidOperationException($"{code} of {name}: {other} {reply.Reply.Message}"),
        };
    }
}
