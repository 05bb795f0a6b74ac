using Cairn.Client.Objecter;
using Cairn.Client.Striping;
using Cairn.Objects.Operations;

namespace Cairn.Client.Requests;

/// <summary>
/// Reads and writes an object's xattrs, which are few and small. It refuses to change the xattr that holds the layout
/// of a striped object.
/// </summary>
internal static class XattrClient
{
    public static Task<ObjectVersion> SetAsync(
        PoolContext pool,
        string name,
        string xattr,
        ReadOnlyMemory<byte> value,
        CancellationToken cancellationToken
    )
    {
        SetXattrOp set = new(StripeLayout.RequireOtherXattr(xattr, name), value);
        return pool.ModifyAsync(name, set, cancellationToken);
    }

    public static Task<ObjectVersion> RemoveAsync(
        PoolContext pool,
        string name,
        string xattr,
        CancellationToken cancellationToken
    )
    {
        RemoveXattrOp remove = new(StripeLayout.RequireOtherXattr(xattr, name));
        return pool.ModifyAsync(name, remove, cancellationToken);
    }

    public static async Task<byte[]> GetAsync(
        PoolContext pool,
        string name,
        string xattr,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(xattr);
        using OpResponse response = await pool.SubmitAsync(name, [new GetXattrOp(xattr)], cancellationToken)
            .NoContext();
        return response.Reply.Results[0].Data.ToArray();
    }

    public static async Task<IReadOnlyDictionary<string, byte[]>> GetAllAsync(
        PoolContext pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        using OpResponse response = await pool.SubmitAsync(name, [new GetXattrsOp()], cancellationToken).NoContext();
        return ObjectSubmitter.CopyToDictionary(response.Reply.Results[0].Values);
    }
}
