using System.Globalization;
using Cairn.Crush.Editing;

namespace Cairn.Crush.Text;

/// <summary>
/// Parses the grammar of <c>crushtool -d</c>: declarations, then buckets, then rules, then choose_args.
/// </summary>
internal sealed partial class CrushParser(List<Token> tokens, CrushTextDialect dialect)
{
    private int _position;

    private Token Next => tokens[_position];

    public CrushSyntax Parse()
    {
        var map = new CrushSyntax();
        while (Next.Text is "tunable" or "device" or "type")
        {
            ParseDeclaration(map);
        }

        while (!Next.IsEnd && Next.Text != "choose_args")
        {
            if (Next.Text == "rule")
            {
                map.Rules.Add(ParseRule());
            }
            else if (map.Rules.Count > 0)
            {
                throw Next.CreateError(
                    $"expected rule, choose_args or end of input, found '{Next.Text}': buckets must be defined before rules"
                );
            }
            else
            {
                map.Buckets.Add(ParseBucket());
            }
        }

        while (!Next.IsEnd)
        {
            map.ChooseArgs.Add(ParseChooseArgs());
        }

        return map;
    }

    private void ParseDeclaration(CrushSyntax map)
    {
        switch (Consume().Text)
        {
            case "tunable":
                map.Tunables.Add((ExpectName("a tunable name"), ParseNonNegativeInteger("a tunable value")));
                break;
            case "device":
                int device = ParseNonNegativeInteger("a device id");
                Token name = ExpectName("a device name");
                map.Devices.Add((device, name, TryConsume("class") ? ExpectName("a device class") : null));
                break;
            default:
                map.Types.Add((ParseNonNegativeInteger("a type id"), ExpectName("a type name")));
                break;
        }
    }

    private BucketSyntax ParseBucket()
    {
        if (!IsName(Next.Text))
        {
            throw Next.CreateError(
                $"expected 'tunable', 'device', 'type', 'rule', 'choose_args' or a bucket type, found '{Next.Text}'"
            );
        }

        Token type = Consume();
        var bucket = new BucketSyntax(type, ExpectName($"the name of a bucket of type '{type.Text}'"));
        Expect("{");
        while (TryConsume("id"))
        {
            Token token = Next;
            int id = ParseNegativeInteger("a negative bucket id");
            if (TryConsume("class"))
            {
                bucket.ShadowIds.Add((ExpectName("a device class"), id));
            }
            else
            {
                bucket.Id = id;
                bucket.IdToken = token;
            }
        }

        Expect("alg");
        bucket.Algorithm = ExpectName("a bucket algorithm");
        while (TryConsume("hash"))
        {
            bucket.Hash = TryConsume("rjenkins1") ? (byte)0 : (byte)ParseInteger("a hash number or rjenkins1");
        }

        while (TryConsume("item"))
        {
            bucket.Items.Add(
                new ItemSyntax(
                    ExpectName("an item name"),
                    TryConsume("weight") ? Consume() : null,
                    TryConsume("pos") ? ParseNonNegativeInteger("a position") : null
                )
            );
        }

        Expect("}", "item or }");
        return bucket;
    }

    private ChooseArgsSyntax ParseChooseArgs()
    {
        Expect("choose_args", "choose_args or end of input");
        Token id = Consume();
        if (id.IsEnd || !id.Text.All(char.IsAsciiDigit))
        {
            throw id.CreateError($"expected a choose_args id, found '{id.Text}'");
        }

        // Ceph truncates the id to a signed 32-bit value; the default set -1 is written as 18446744073709551615.
        long number = long.TryParse(id.Text, NumberStyles.None, CultureInfo.InvariantCulture, out long small)
            ? small
            : long.MaxValue;
        var set = new ChooseArgsSyntax(unchecked((int)number), id);
        Expect("{");
        while (TryConsume("{"))
        {
            Expect("bucket_id");
            Token token = Next;
            var arg = new ChooseArgSyntax(ParseNegativeInteger("a negative bucket id"), token);
            ParseWeightSet(arg);
            if (TryConsume("ids"))
            {
                Expect("[");
                arg.Ids = [];
                while (!TryConsume("]"))
                {
                    arg.Ids.Add(ParseInteger("an id or ]"));
                }
            }

            Expect("}", "weight_set, ids or }");
            set.Buckets.Add(arg);
        }

        Expect("}", "{ or }");
        return set;
    }

    private void ParseWeightSet(ChooseArgSyntax arg)
    {
        if (!TryConsume("weight_set"))
        {
            return;
        }

        Expect("[");
        arg.WeightSet = [];
        while (TryConsume("["))
        {
            var weights = new List<Token>();
            while (!TryConsume("]"))
            {
                weights.Add(
                    Next.IsEnd ? throw Next.CreateError("expected a weight or ], found end of input") : Consume()
                );
            }

            arg.WeightSet.Add(weights);
        }

        Expect("]", "[ or ]");
    }

    private static bool IsName(string text) => text.Length > 0 && CrushEditor.IsValidName(text);

    private Token Consume()
    {
        Token token = tokens[_position];
        _position += token.IsEnd ? 0 : 1;
        return token;
    }

    private bool TryConsume(string word)
    {
        bool found = Next.Text == word;
        _position += found ? 1 : 0;
        return found;
    }

    private void Expect(string word, string? expected = null)
    {
        if (!TryConsume(word))
        {
            throw CreateUnexpectedTokenError(expected ?? word);
        }
    }

    private CrushTextException CreateUnexpectedTokenError(string expected) =>
        Next.CreateError($"expected {expected}, found {(Next.IsEnd ? "end of input" : $"'{Next.Text}'")}");

    private Token ExpectName(string what) => IsName(Next.Text) ? Consume() : throw CreateUnexpectedTokenError(what);

    private int ParseNonNegativeInteger(string what)
    {
        Token token = Next;
        return token.Text.Length > 0 && token.Text.All(char.IsAsciiDigit)
            ? ParseInteger(what)
            : throw CreateUnexpectedTokenError(what);
    }

    private int ParseNegativeInteger(string what)
    {
        Token token = Next;
        int value = ParseInteger(what);
        return value < 0 ? value : throw token.CreateError($"expected {what}, found '{token.Text}'");
    }

    private int ParseInteger(string what)
    {
        Token token = Next;
        string digits = token.Text.StartsWith('-') ? token.Text[1..] : token.Text;
        if (digits.Length == 0 || !digits.All(char.IsAsciiDigit))
        {
            throw CreateUnexpectedTokenError(what);
        }

        if (!int.TryParse(token.Text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out int value))
        {
            throw token.CreateError($"number {token.Text} does not fit in 32 bits");
        }

        Consume();
        return value;
    }
}
