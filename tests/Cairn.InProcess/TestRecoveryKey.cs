using Cairn.Client;
using Cairn.Maps.Commands;
using Google.Protobuf;

namespace Cairn.InProcess;

/// <summary>
/// Installs a fixed recovery key, without which the monitors do not store the key for SSE-S3. Generating a new one
/// would take seconds of CPU time.
/// </summary>
public static class TestRecoveryKey
{
    /// <summary>The public half of an RSA-4096 key whose private half was discarded.</summary>
    private const string PublicKey = """
        MIICIjANBgkqhkiG9w0BAQEFAAOCAg8AMIICCgKCAgEAptMZTCgA3sLcERGRpjRuLP+DH2CCEDRSMR33PnJJb7IB2g085/uC+fg5uuMqJTNu2Lq9wtsgrBjMwO+s
        qo7hhzQXfebhPS76OnFjJyywmL4LrvXhhmNsIi+pPWXae1zznAhVjVJnKiuBlGJwIF5DFmiwTQGy6gVHDKoN3qpRcxuFALjpdYhfChSRApL9+Gb1Jch4RIzWk5sQ
        ctiHm56IRUJlT7m69/LSD5gTh9ofVe3I5WzS7bjPoIzVrPl9BQIizyWgr7awbUYKQ9c/hBIGi6b6hAv/RtPff2k1NYaDluEb/gykya5oTYCg5TYA3fZILMQLSoNd
        m9fZijz0F4qKAxsenZn/5RMl9BLXZT39lrKXxBBzUP4KUg9Zn3ieE7+Ul1bCph6Jgm9GAEQx4vf7St/nhtoNM1kh7e6FmrC8s2cDUdVPvQ292ASgAAqyHELIQhCm
        0TE25JrjnbkpBQ8fPvUX1dnHzdvwDCg4tfXZWJEHagafwS5EQKsEbBybyCBvBFTpAwjM45H0Dse3EOY8AjbcBAV0w0f1FvdsVOatqYMwCaXhp7Wp7gcypyFjPLWs
        U7UgUqk8DdaUuqKuW2ndt+HrWGZBCZGwVJjcfful+PKtVpIDR2EAnnspXWGqgjn2U/atFwCqisz4EtLEcfFFPW900VBJv9eY5Fz+OtdBNqUCAwEAAQ==
        """;

    public static async Task InstallAsync(InProcessCluster cluster)
    {
        Command command = new() { EncryptionSet = new() { RecoveryKey = ByteString.FromBase64(PublicKey) } };
        await using CairnClient client = await cluster.ConnectAsync();
        CommandResult result = CommandResult.Parser.ParseFrom(await client.SendCommandAsync(command.ToByteArray()));
        if (result.Status != CommandStatus.Ok)
        {
            throw new InvalidOperationException($"the monitor has refused the recovery key: {result.Message}");
        }
    }
}
