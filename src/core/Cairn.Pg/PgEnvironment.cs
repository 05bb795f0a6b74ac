using Cairn.Maps;
using Cairn.Objects.Transactions;

namespace Cairn.Pg;

/// <summary>
/// Returns the up and acting sets of a PG in a map: <c>map.MapPg(pg)</c>, or the shell's cache of it.
/// </summary>
public delegate PgMapping PgMapper(OsdMap map, PgId pg);

/// <summary>The external state that a PG may read. None of it blocks.</summary>
/// <param name="Whoami">The OSD that hosts this replica of the PG.</param>
/// <param name="Catalog">
/// The catalog, which reflects every <see cref="Effects.PersistTransaction"/> transaction that the shell has submitted.
/// </param>
public sealed record PgEnvironment(OsdId Whoami, IObjectCatalog Catalog, PgMapper Mapper, PgOptions Options)
{
    /// <summary>
    /// The options. An operator may change them at any time, but the shell must not replace them while a PG handles an
    /// input.
    /// </summary>
    public PgOptions Options { get; set; } = Options;

    public LeaseBudget LeaseBudget { get; } = new();

    /// <summary>Returns roughly how many PGs the OSD has. They share the memory budget for logs.</summary>
    public Func<int> PgCount { get; init; } = static () => 1;

    /// <summary>
    /// Takes a client operation's connection token and a length, and returns a buffer with any content. The shell may
    /// reuse it once the operation has been answered or dropped.
    /// </summary>
    public Func<long, int, Memory<byte>> Allocate { get; init; } = static (_, length) => new byte[length];

    /// <summary>
    /// Takes a connection token and the total number of bytes that its operation will allocate for its work and its
    /// reply. If it returns false, the operation waits, and asks again later.
    /// </summary>
    public Func<long, long, bool> TryReserve { get; init; } = static (_, _) => true;
}
