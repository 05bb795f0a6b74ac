using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Keys;

/// <summary>
/// The certificates that the monitors know of, so that an administrator can list them. It does not decide which are
/// valid: the map's <see cref="RevocationList"/> does, and certificates that were issued without the monitors are
/// missing here until they are renewed.
/// </summary>
public sealed class CertificateRegistry
{
    private const int MaxEntities = 30_000;
    private const int MaxValidPerEntity = 1000;

    /// <summary>The number of an entity's revoked certificates that are kept when it gets a new one.</summary>
    private const int MaxRevokedPerEntity = 8;

    private readonly ImmutableSortedDictionary<string, ImmutableArray<CertificateRecord>> _byEntity;

    private CertificateRegistry(ImmutableSortedDictionary<string, ImmutableArray<CertificateRecord>> byEntity) =>
        _byEntity = byEntity;

    public static CertificateRegistry Empty { get; } = Restore([]);

    /// <summary>All certificates, by entity and oldest first.</summary>
    public IEnumerable<CertificateRecord> All => _byEntity.Values.SelectMany(static records => records);

    public ImmutableArray<CertificateRecord> Of(string entity) => _byEntity.GetValueOrDefault(entity, []);

    public CertificateRecord? Find(string entity, ulong keyId) => Of(entity).FirstOrDefault(c => c.KeyId == keyId);

    internal static CertificateRegistry Restore(IEnumerable<CertificateRecord> records) =>
        new(
            records
                .GroupBy(static c => c.Entity)
                .ToImmutableSortedDictionary(
                    static g => g.Key,
                    static g => g.ToImmutableArray(),
                    StringComparer.Ordinal
                )
        );

    /// <param name="keepsExisting">Whether the entity's other certificates stay valid.</param>
    internal bool HasRoom(string entity, bool keepsExisting, RevocationList revocations) =>
        _byEntity.ContainsKey(entity)
            ? !keepsExisting || Of(entity).Count(c => !IsRevoked(c, revocations)) < MaxValidPerEntity
            : _byEntity.Count < MaxEntities;

    /// <summary>Adds a certificate, or replaces the one with the same key.</summary>
    internal CertificateRegistry With(CertificateRecord record, RevocationList revocations)
    {
        ImmutableArray<CertificateRecord> records = Of(record.Entity);
        HashSet<ulong> dropped =
        [
            .. records.Where(c => IsRevoked(c, revocations)).SkipLast(MaxRevokedPerEntity).Select(static c => c.KeyId),
            record.KeyId,
        ];
        return new(_byEntity.SetItem(record.Entity, records.RemoveAll(c => dropped.Contains(c.KeyId)).Add(record)));
    }

    internal CertificateRegistry Without(string entity) => new(_byEntity.Remove(entity));

    private static bool IsRevoked(CertificateRecord record, RevocationList revocations) =>
        revocations.IsRevoked(record.Entity, record.Generation, record.KeyId);
}
