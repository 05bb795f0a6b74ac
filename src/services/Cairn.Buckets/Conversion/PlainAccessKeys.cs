using Cairn.Buckets.Catalog;

namespace Cairn.Buckets.Conversion;

/// <summary>Seals the secret keys that release 0.1 stored in plain text.</summary>
/// <remarks>
/// Each record is replaced in one transaction, and both forms are usable. A conversion can therefore be interrupted,
/// and can run in several processes while gateways serve requests and keys are removed.
/// </remarks>
public static class PlainAccessKeys
{
    /// <summary>
    /// Converts every record that has a plain secret, and then has the monitors record that no further one is accepted.
    /// It reads all access keys once, and does nothing if it has been completed before.
    /// </summary>
    /// <param name="getSealer">Called only if there is something to convert.</param>
    /// <param name="adopt">Sends the adoption to the monitors.</param>
    public static async Task ConvertAsync(
        S3Catalog catalog,
        Func<Task<SecretSealer>> getSealer,
        Func<Task> adopt,
        CancellationToken token
    )
    {
        // A plain secret that appears later is from a client without the service key, so it must not be sealed.
        if (catalog.IsAdopted)
        {
            return;
        }

        SecretSealer? seal = null;
        await foreach ((string id, AccessKeyRecord key) in catalog.ListKeysAsync(token))
        {
            if (AccessKeySecrets.IsPlain(key))
            {
                seal ??= await getSealer();
                await catalog.UpdateAsync(transaction => TryConvertAsync(transaction, id, seal), token);
            }
        }

        await adopt();
    }

    /// <returns>False if the key has been converted or removed since it was listed.</returns>
    private static async Task<bool> TryConvertAsync(CatalogTransaction transaction, string id, SecretSealer seal)
    {
        AccessKeyRecord? key = await transaction.GetAsync<AccessKeyRecord>(S3Catalog.Keys + id);
        if (key is null || !AccessKeySecrets.IsPlain(key))
        {
            return false;
        }

        AccessKeyRecord converted = AccessKeySecrets.CreateRecord(id, key.User, key.PlainSecret, seal);
        converted.IsConverted = true;
        converted.IsInactive = key.IsInactive;
        transaction.Set(S3Catalog.Keys + id, converted);
        return true;
    }
}
