/// Keys and tokens made with the `openssl` program, whose secret keys are deleted, and those of the RFCs.
enum TokenSamples {
    /// Seconds since 1970 at which the tokens are good: from ten minutes before to ten minutes after it.
    static let now: Int64 = 1_800_000_000

    /// The issuer's keys e1 (P-256), r1 (RSA) and o1 (Ed25519).
    static let jwks = """
        {"keys":[{"kty":"EC","crv":"P-256","kid":"e1","use":"sig","alg":"ES256","x":"q0xTO4PBydFCojJW9oGv_Ku0ToeDM\
        pU1sOBH7rGuQ7Y","y":"1WhhNAwsAaXJzkMpQfcbE7kO76J_pj2AdjbisLM7oK8"},{"kty":"RSA","kid":"r1","use":"sig","n"\
        :"pfAj5Z0f6FxbXkpjHZNxhV8E6WNKF_y-63kCEH1c2Jci1HTD77ev3tBrui88dFlpbhGbS6dWg6t-bvhGeLsBsdtshwLpD4OEQhu8xuY_\
        zG5JLAogBmWZAgtHKncjV2DvRpKzein5gKYd1lxl51bbejtp8WRcoBRpWFaqWMIgdBHA-JUgOcwPtGuQnOewae07W5GFFmPuPX8qrlb6Hb\
        7wcrmPKI5l6xe1pyyuG1XOOoQaRmhc2bpBfj-8HHcwcvd765uqFvmodFdWdgboBlCy1P_m6r97KDSKPTkVdTxtzQSeC7CgcHUiJyPkHbHI\
        iqjX3A3Wtz-TwblGJlOIgAXSUQ","e":"AQAB"},{"kty":"OKP","crv":"Ed25519","kid":"o1","x":"RMF5QXsuV-1LcvLZC4kwh\
        HwWVgljrbkaEaYmD8lEEvg"}]}
        """

    /// Of https://id.example.com for "flotilla", signed by the key that its `kid` names.
    static let es256 = """
        eyJhbGciOiJFUzI1NiIsImtpZCI6ImUxIn0.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdW\
        IiOiJhbGljZSIsImV4cCI6MTgwMDAwMDYwMCwibmJmIjoxNzk5OTk5NDAwLCJpYXQiOjE3OTk5OTk0MDB9.GUt26XHS7d34WWHoTVRSLi0\
        a_hk3VULxLW6sjNl40kC-WfalH2tKVWQRlF_9YRetH-QZFf5NyFcnGS6fobaO1g
        """

    /// The same without `kid`, for a list of audiences.
    static let rs256 = """
        eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjpbIm90aGVyIiwiZmxvdGlsbGEiXSwic3ViI\
        joiYWxpY2UiLCJleHAiOjE4MDAwMDA2MDAsIm5iZiI6MTc5OTk5OTQwMCwiaWF0IjoxNzk5OTk5NDAwfQ.IQWm7lmO_zEd3X_3ag17viiI\
        fnwNaR5kW3938LXXIFwfzifnPzpNQJNoOnu90MN2I7czMNf2gi94M0H-bvKSvfc1uxsdhWVS371NaWpXtbXyd_qI7_fnj_--5pQXYH1fXE\
        _gGgHDroFEEXPV3qwNsnUlOjrPWfc2wQrackys70md1YQvIRwBLfj9MyXW5-a4FOEOHABpfANKfshltOriZSTzd7qMeLXTZGw2y--vdkNl\
        dS7Z5vjKzmqmsaYWlIH6FG0FeuzqHD9ZMaP1yP0XD3XKqS1n3dUJ2i6xBAe5ER3ojINHMm-f-njiGiOBtpYjDId2mIoEo0gIZDG7Y0GUDA
        """

    static let edDSA = """
        eyJhbGciOiJFZERTQSIsImtpZCI6Im8xIn0.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdW\
        IiOiJhbGljZSIsImV4cCI6MTgwMDAwMDYwMCwibmJmIjoxNzk5OTk5NDAwLCJpYXQiOjE3OTk5OTk0MDB9.-77n-CKMq_iwW1kNsxoRMUM\
        mWG0QnmQc5_CzPjR1eFK9K2AdBt9ja538QeHZdp-CgwykU9FT3rB2M_nXQwtQDw
        """

    static let withoutExpiry = """
        eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdWIiOiJhbGljZSIsI\
        m5iZiI6MTc5OTk5OTQwMCwiaWF0IjoxNzk5OTk5NDAwfQ.iq7pMllWIbKD3hVGRC5cIZI-0auvoS7htpZDUSGz9NF35qkfb0tkstbhCY3j\
        7CT23BuNQtntWnXvX2Ugd-t9Dw
        """

    static let withTextAsExpiry = """
        eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdWIiOiJhbGljZSIsI\
        mV4cCI6InNvb24iLCJuYmYiOjE3OTk5OTk0MDAsImlhdCI6MTc5OTk5OTQwMH0.O81WPurrWHXEYfQHEysReqGPOwhKTv9m4CoLNPcEjGS\
        OxTZg_jpk8jbYvqtl_lef20ujLFNWxsYfucMS9Je9AA
        """

    /// Its claims are a list.
    static let withoutObject = """
        eyJhbGciOiJFZERTQSJ9.WyJmbG90aWxsYSJd.8lBaolp2SWUet4OemUU2wfGPzJI3e_AQzgiphpDbDudDu1Glcrk3nsENlR2ppExhEWZ_\
        xajuIPczMpqQFBzXAw
        """

    /// Good from half a second before `now` to half a second after it.
    static let withFractions = """
        eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdWIiOiJhbGljZSIsI\
        mV4cCI6MTgwMDAwMDAwMC41LCJuYmYiOjE3OTk5OTk5OTkuNSwiaWF0IjoxNzk5OTk5NDAwfQ.Do-w1bmAZ2HO0QQqVuhK5-VqdFXec1lX\
        YHtdX-6Pes7lnU4u3mc7cN1tHGPnh6XKoOCpyNyEc9OeW2TESYs7DQ
        """

    /// Issued 300 seconds after `now`.
    static let fromFuture = """
        eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdWIiOiJhbGljZSIsI\
        mV4cCI6MTgwMDAwMDYwMCwibmJmIjoxNzk5OTk5NDAwLCJpYXQiOjE4MDAwMDAzMDB9.mdtpt0i_hwwwAQSOSrfAbAfMYHQdqvSajpe3cX\
        edGMWmhdceL2S-w-oHA_LV_E3i4_XHofd8LhyBFs3gyJd6Aw
        """

    static let withCriticalExtension = """
        eyJhbGciOiJFZERTQSIsImNyaXQiOlsiYjY0Il0sImI2NCI6ZmFsc2V9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkI\
        joiZmxvdGlsbGEiLCJzdWIiOiJhbGljZSIsImV4cCI6MTgwMDAwMDYwMCwibmJmIjoxNzk5OTk5NDAwLCJpYXQiOjE3OTk5OTk0MDB9.XS\
        5AtF7BMzKtnj61zcINQQH5mt2Xidj3VnrYZfIvZBZdu2maDHW4cQhn_uFKy0CoeAfjn5StvwMUb2kMXmutDw
        """

    /// RSA with 1024 bits.
    static let weakKey = """
        {"keys":[{"kty":"RSA","n":"sdQr10A_eGYNEp5bKKc-WBWkfYqitz01DDdXcKqDFZ_2BWN5OSMASQ8AL6l24kJWXL7YadPNCV3VXa3\
        xdBQVLGwo_7IAVVBkP33SY-1TJTWNlAVTS2NHzoEywzArMtsBcw9KGlJ4pmFpgWL5XOYLj4Hq-N0ujKyTEQkRBZs4hw0","e":"AQAB"}]\
        }
        """

    /// The public keys of RFC 7515, A.2 and A.3, and of RFC 8037, A.2.
    static let rfcKeys = """
        {"keys":[{"kty":"RSA","n":"ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2m\
        JPMEzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSHSXndS5z5rex\
        MdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5IhlJH7aGhyxXFvUK-DWNmoudF8N\
        Aco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ","e":"AQAB"},{"kty":"EC","crv":"P-256","x":"f83OJ3D2xF\
        1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU","y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0"},{"kty":"OKP","crv":"\
        Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}
        """

    /// RFC 7515, A.2.1.
    static let rfc7515RS256 = """
        eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290I\
        jp0cnVlfQ.cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujG\
        bds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyTyWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_e\
        SN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZESc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIh\
        WkWywlVmtVrBp0igcN_IoypGlUPQGe77Rw
        """

    /// RFC 7515, A.3.1.
    static let rfc7515ES256 = """
        eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290I\
        jp0cnVlfQ.DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q
        """

    /// RFC 7515, A.1.1: signed with a secret that issuer and reader share.
    static let rfc7515HS256 = """
        eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtc\
        GxlLmNvbS9pc19yb290Ijp0cnVlfQ.dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk
        """

    /// RFC 7515, A.5: signed by nobody.
    static let rfc7515None = """
        eyJhbGciOiJub25lIn0.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ij\
        p0cnVlfQ.
        """

    /// RFC 8037, A.4.
    static let rfc8037EdDSA = """
        eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc.hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhij\
        cNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg
        """
}
