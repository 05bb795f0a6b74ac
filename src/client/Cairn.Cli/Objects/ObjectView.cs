using Cairn.Client;

namespace Cairn.Cli.Objects;

internal sealed record ObjectView(
    string Name, string Namespace, long? Size = null, long? ModifiedUnixMs = null,
    string? Version = null, int? Objects = null, string? Mode = null, string[]? Xattrs = null)
{
    public static ObjectView From(ListedObject id) => new(id.Name, id.Namespace);

    public static ObjectView From(ListedObject id, StripedInfo info) => From(id.Name, id.Namespace, info);

    public static ObjectView From(string name, string nspace, StripedInfo info) => new(
        name, nspace, info.Size, info.Modified.ToUnixTimeMilliseconds(), info.Version.ToString(), info.ObjectCount,
        FileModeInfo.FromXattrs(info.Xattrs)?.ToString(), [.. info.Xattrs.Keys.Order(StringComparer.Ordinal)]);
}
