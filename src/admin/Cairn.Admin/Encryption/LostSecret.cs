namespace Cairn.Admin.Encryption;

/// <summary>A record whose secret is unreadable, because it is damaged or the monitors have lost its key.</summary>
/// <param name="Kind">"access key" or "backup target".</param>
/// <param name="Name">The ID of the access key, or the name of the target.</param>
/// <param name="Remedy">The commands that enter the secret again.</param>
public sealed record LostSecret(string Kind, string Name, string Remedy);
