namespace Cairn.Admin.Encryption;

/// <summary>
/// A record that is not in effect, because it was altered, a lockout has suspended it, or the monitors have lost the
/// key of its secret.
/// </summary>
/// <param name="Kind">"access key", "bucket", "endpoint", "backup target" or "backup policy".</param>
/// <param name="Name">The ID of the access key, or the name of the record.</param>
/// <param name="Remedy">The commands that approve the record, or enter it again.</param>
public sealed record LostSecret(string Kind, string Name, string Remedy);
